package embed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/backoff"
)

// change is an act that only the leader can do.
type change struct {
	Op      string
	ID      coterie.NodeID
	Address string
}

const (
	opAdd      = "add"
	opRemove   = "remove"
	opMove     = "move"
	opHandOver = "hand over"
	opCompare  = "compare"
)

// Add makes a node a learner, and a voter once it has caught up. The node may start later, with an empty directory. A repeated call
// changes nothing.
//
// Add, Remove, Move and HandOver work on any node. They try until ctx is done, and have the errors of [raft.Node.Reconfigure].
// When ctx is done, the error wraps both the last reason and the error of ctx.
func (n *Node) Add(ctx context.Context, id coterie.NodeID, address string) error {
	return n.atLeader(ctx, change{opAdd, id, address})
}

// Remove takes a member out of the cluster. Stop that node afterwards.
func (n *Node) Remove(ctx context.Context, id coterie.NodeID) error {
	return n.atLeader(ctx, change{Op: opRemove, ID: id})
}

// Move gives a member another address; see [raft.Node.Move].
func (n *Node) Move(ctx context.Context, id coterie.NodeID, address string) error {
	return n.atLeader(ctx, change{opMove, id, address})
}

// HandOver makes a voter the leader. If the id is empty, it picks the voter that is furthest in the log.
func (n *Node) HandOver(ctx context.Context, to coterie.NodeID) error {
	return n.atLeader(ctx, change{Op: opHandOver, ID: to})
}

// UnsafeRecover makes the voters the whole cluster, after the majority is lost for good. This node must be one of them. See
// [raft.Core.UnsafeRecover] for the risks and the errors.
func (n *Node) UnsafeRecover(ctx context.Context, voters ...coterie.NodeID) error {
	return n.raft.UnsafeRecover(ctx, voters...)
}

var pauses = backoff.Policy{First: 10 * time.Millisecond, Longest: 300 * time.Millisecond}

func (n *Node) atLeader(ctx context.Context, c change) error {
	for try := 0; ; try++ {
		var err error
		if leader := n.raft.Status().Leader; leader == "" || leader == n.cfg.ID {
			err = n.lead(ctx, c)
			if errors.Is(err, raft.ErrRemoved) { // no leader will reach this node
				return err
			}
		} else if _, err = n.keys.Status(ctx); err == nil { // the read outlasts a dead leader; the change would wait for it
			_, err = ask[string](ctx, n, cmp.Or(n.raft.Status().Leader, leader), methodChange, c)
		}
		again := errors.Is(err, coterie.ErrNotLeader) || errors.Is(err, raft.ErrBusy)
		if !again || errors.Is(err, coterie.ErrUnknownOutcome) || pauses.Wait(ctx, try) != nil {
			return withContextError(ctx, err)
		}
	}
}

// withContextError adds the error of a context that is done to the last error of a call.
func withContextError(ctx context.Context, err error) error {
	ended := ctx.Err()
	if err == nil || ended == nil || errors.Is(err, ended) {
		return err
	}
	return fmt.Errorf("%w: %w", err, ended)
}

// changeFor does a change that another node has asked for. A node that is not a member may only ask to join.
func (n *Node) changeFor(ctx context.Context, from coterie.NodeID, c change) error {
	m, err := n.look(ctx)
	switch _, member := m.Members.Find(from); {
	case err != nil:
		return err
	case member:
		return n.lead(ctx, c)
	case c.Op != opAdd || c.ID != from:
		return fmt.Errorf("%w: %s is no member; ask a member", raft.ErrInvalidChange, from)
	case n.cfg.Guard != nil:
		return fmt.Errorf("%w: node %s has Config.Guard, so add %s by hand", raft.ErrInvalidChange, n.cfg.ID, from)
	case !n.cfg.Join:
		return fmt.Errorf("%w: node %s lacks Config.Join; set it there, or add %s by hand", raft.ErrInvalidChange, n.cfg.ID, from)
	}
	return n.atLeader(ctx, c)
}

// lead does a change if this node leads.
func (n *Node) lead(ctx context.Context, c change) error {
	m, err := n.look(ctx)
	if err != nil {
		return err
	}
	if m.Removed {
		return fmt.Errorf("%w: %w", raft.ErrRemoved, &coterie.NotLeaderError{Leader: m.Leader})
	}
	if m.Leader != n.cfg.ID {
		return &coterie.NotLeaderError{Leader: m.Leader}
	}
	if c.Op == opAdd || c.Op == opMove {
		if err := n.checkPlace(m.Members, c); err != nil {
			return fmt.Errorf("%w: %w", raft.ErrInvalidChange, err)
		}
	}
	_, member := m.Members.Find(c.ID)
	switch {
	case c.Op == opAdd && member, c.Op == opHandOver && c.ID == n.cfg.ID:
		return nil
	case c.Op == opAdd:
		return n.raft.Reconfigure(ctx, raft.Change{Set: []raft.Member{{ID: c.ID, Address: c.Address, Role: raft.Learner, AutoPromote: true}}})
	case c.Op == opRemove:
		return n.raft.Remove(ctx, c.ID)
	case c.Op == opMove:
		return n.raft.Move(ctx, c.ID, c.Address)
	case c.Op == opHandOver:
		return n.raft.TransferLeadership(ctx, c.ID)
	case c.Op == opCompare:
		return n.raft.CompareStates(ctx)
	}
	return fmt.Errorf("%w: this version does not know %q", raft.ErrInvalidChange, c.Op)
}

// checkPlace returns an error unless a change may give its node that address.
func (n *Node) checkPlace(members raft.Membership, c change) error {
	if n.alone() {
		return errors.New("this node has no port; restart it with its address in Config.Peers")
	}
	if n.cfg.Transport != nil {
		return nil
	}
	for _, m := range members.Members {
		if m.ID != c.ID && m.Address == c.Address || m.ID == c.ID && m.Address != c.Address && c.Op == opAdd {
			return fmt.Errorf("%s is a member at %q; move or remove it first", m.ID, m.Address)
		}
	}
	return checkAddress(c.Address)
}

// comparison is the result of the newest comparison of states at a node.
type comparison struct {
	Index uint64
	Equal bool
}

func (n *Node) noteComparison(event any) {
	switch e := event.(type) {
	case consensus.Matched:
		n.compared.Store(&comparison{e.Index, true})
	case consensus.Diverged:
		if !e.Results {
			n.compared.Store(&comparison{e.Index, false})
		}
	}
}

// ErrDiverged is returned by Compare when the state of a member differs from the state of the leader. Correct the program of the
// wrong node, and start it with an empty directory. If all followers differ, the leader is the wrong node.
var ErrDiverged = errors.New("embed: the states of the members differ")

// Compare returns nil if every member has the leader's state at one index of the log. Each member hashes its whole state. A member
// that gives no verdict is an error too.
func (n *Node) Compare(ctx context.Context) error {
	if _, err := n.keys.Status(ctx); err != nil { // earlier comparisons are applied here afterwards
		return err
	}
	before := n.raft.Status().Applied
	if err := n.atLeader(ctx, change{Op: opCompare}); err != nil {
		return err
	}
	own, err := n.report(ctx)
	for try := 0; err == nil; try++ {
		var silent, late, differing []coterie.NodeID
		reports := n.survey(ctx, own.Members)
		for _, id := range own.Members {
			switch r, answered := reports[id]; {
			case !answered || r.foreign(own.Cluster):
				silent = append(silent, id)
			case r.Comparison.Index <= before:
				late = append(late, id)
			case !r.Comparison.Equal:
				differing = append(differing, id)
			}
		}
		switch {
		case len(late) > 0 && pauses.Wait(ctx, try) == nil:
		case len(differing) > 0:
			return fmt.Errorf("%w: %v differ from the leader", ErrDiverged, differing)
		case len(silent)+len(late) > 0:
			err = fmt.Errorf("embed: %v gave no verdict; compare again when they have caught up: %w", append(silent, late...), coterie.ErrNoQuorum)
		default:
			return nil
		}
	}
	return withContextError(ctx, err)
}

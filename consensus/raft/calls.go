package raft

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/replica"
)

// This file holds the calls of a Node that change the members or the leader.

// Found bootstraps a cluster of Config.Voters from a node with Config.Join. It does nothing if the node has a log, or is not
// in Voters. Call it only for a new cluster: a node that has lost its disk and hears no voter would begin a second one.
//
// If Voters names only this node, one call is enough, and the node leads when the call returns. Add the others with
// [Node.AddVoter]. The node first listens for a cluster that has grown from it, until one second and two election timeouts
// after Start. If a leader calls meanwhile, the node follows that leader, and Found returns nil.
//
// With more voters the call does not wait for the election. See [Core.Found] for the conditions.
func (n *Node) Found(ctx context.Context) error {
	var alone bool
	if err := n.Do(ctx, func(_ time.Time, core *Core) { alone = core.foundsAlone() }); err != nil {
		return err
	}
	if !alone {
		return n.permitBootstrap(ctx)
	}
	until := n.started.Add(replica.BootstrapDelay(n.timeout))
	for !n.findsLeader(ctx, until) {
		if err := n.permitBootstrap(ctx); err != nil {
			return err
		}
		until = time.Now().Add(n.timeout)
	}
	return nil
}

func (n *Node) permitBootstrap(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var rejection error
	if err := n.Do(ctx, func(now time.Time, core *Core) { rejection = core.Found(now) }); err != nil {
		return err
	}
	return rejection
}

// findsLeader reports whether the node learns of a leader before a deadline.
func (n *Node) findsLeader(ctx context.Context, deadline time.Time) bool {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	_, err := n.WaitLeader(ctx)
	return err == nil
}

// AddLearner adds a non-voting member. Call it on the leader. The new node must be running with Config.Join. Call
// [Node.Promote] when it has caught up, or use [Node.AddVoter] for both steps. [Node.Reconfigure] can add a learner with
// AutoPromote.
//
// An existing member keeps its role and settings, so a program may call AddLearner at each start. A different address moves
// the member, as [Node.Move] does. To demote a voter, call Reconfigure. AddLearner waits for other membership changes to
// finish.
func (n *Node) AddLearner(ctx context.Context, id coterie.NodeID, address string) error {
	return n.join(ctx, Member{ID: id, Address: address, Role: Learner})
}

// AddVoter adds a voter, or promotes a learner. Call it on the leader. The new node must be running with Config.Join. The
// call returns when the node has caught up and become a voter. It is idempotent, and a different address moves the member.
//
// The leader's Config must have Join, or name another voter; see [Start].
//
// The call waits for other membership changes, so several nodes can join at once. It returns the errors of
// [Node.Reconfigure], but [ErrBusy] only when ctx is done. It returns [ErrNotCaughtUp] if the node does not respond.
func (n *Node) AddVoter(ctx context.Context, id coterie.NodeID, address string) error {
	return n.join(ctx, Member{ID: id, Address: address, Role: Voter})
}

func (n *Node) join(ctx context.Context, wanted Member) error {
	if err := n.checkAddresses(Change{Set: []Member{wanted}}); err != nil {
		return err
	}
	return n.callInTurn(ctx, func(now time.Time, core *Core, call uint64) {
		member := wanted
		switch current, ok := core.state.conf.Find(wanted.ID); {
		case ok && (wanted.Role == Learner || current.Role == Voter):
			member = current
			member.Address = cmp.Or(wanted.Address, current.Address)
		case ok:
			member.Priority = current.Priority
		}
		core.Reconfigure(now, call, Change{Set: []Member{member}})
	})
}

// callInTurn is Call for a change that waits until the other changes have ended.
func (n *Node) callInTurn(ctx context.Context, f func(now time.Time, core *Core, call uint64)) error {
	return n.turns.Run(ctx, ErrBusy, func() error { return n.Call(ctx, f) })
}

// Promote makes a learner a voter. Call it on the leader. It returns [ErrNotCaughtUp] until the learner has applied the log;
// retry then. It waits for other membership changes to finish.
func (n *Node) Promote(ctx context.Context, id coterie.NodeID) error {
	return n.callInTurn(ctx, func(now time.Time, core *Core, call uint64) { core.Promote(now, call, id) })
}

// Move changes a member's address, and keeps its role and priority. Call it on the leader. It is idempotent, and returns the
// errors of [Node.Reconfigure]. If the transport has only SetPeer, also update its addresses and [Config].Voters before the next restart.
//
// If the cluster has no majority without the member, the member must already run at the new address. The same holds for a
// voter that moves in one Reconfigure with the leader. The leader then tries the address for two election timeouts. If the
// member does not respond, writes pause for that time, and the error is coterie.ErrNoQuorum. If the leader changes meanwhile,
// the error is ErrUnknownOutcome: retry. A wrong address is still committed in these cases:
//   - The member is the leader, or had no address, or the majority does not need it.
//   - The leader's Config has this address for the member. Use that if a new connection takes longer than an election timeout.
//   - The transport falls back to another address at which the member responds.
func (n *Node) Move(ctx context.Context, id coterie.NodeID, address string) error {
	if err := n.checkAddresses(Change{Set: []Member{{ID: id, Address: address}}}); err != nil {
		return err
	}
	return n.Call(ctx, func(now time.Time, core *Core, call uint64) { core.Move(now, call, id, address) })
}

// Remove removes a member. Call it on the leader, which may remove itself. The id may be added again, with its old directory,
// or with Config.Join and an empty directory. A removed witness may return in any role on its old disk, which has no data. It
// does not count toward commits until it receives a snapshot newer than its whole log: see [consensus.Driver.Snapshot].
//
// A change needs a majority of the current voters. So one of two voters cannot remove the other while that one is down, and
// the error is [coterie.ErrNoQuorum]. If it is lost for good, call [Node.UnsafeRecover].
func (n *Node) Remove(ctx context.Context, id coterie.NodeID) error {
	return n.Reconfigure(ctx, Change{Remove: []coterie.NodeID{id}})
}

// Reconfigure adds, removes or updates any number of members in one change (joint consensus, §6). Call it on the leader. It
// returns when the new configuration is committed.
//
// Its errors include [ErrInvalidChange], [ErrBusy] and [coterie.ErrNotLeader]. It returns [coterie.ErrUnknownOutcome] if the
// leader is deposed or ctx is done first. [Core.Reconfigure] has the errors for members that are down.
func (n *Node) Reconfigure(ctx context.Context, change Change) error {
	if err := n.checkAddresses(change); err != nil {
		return err
	}
	return n.Call(ctx, func(now time.Time, core *Core, id uint64) { core.Reconfigure(now, id, change) })
}

// checkAddresses rejects addresses that the TCP transport of this package could not dial.
func (n *Node) checkAddresses(change Change) error {
	for _, m := range change.Set {
		if err := part.CheckAddress(m.ID, m.Address); err != nil && n.ownsNetwork {
			return fmt.Errorf("%w: %w", ErrInvalidChange, err)
		}
	}
	return nil
}

// TransferLeadership makes another voter the leader. Call it on the leader. The voter must have responded recently and
// applied the log. An empty id selects the eligible voter with the longest log. The call returns when this node has stepped
// down, or with [ErrTransferFailed]. Once the target is chosen, proposals are rejected until the transfer ends. See
// [Core.Transfer] for the timeouts.
func (n *Node) TransferLeadership(ctx context.Context, id coterie.NodeID) error {
	return n.Call(ctx, func(now time.Time, core *Core, call uint64) { core.Transfer(now, call, id) })
}

// UnsafeRecover forces a new cluster of the given voters, after a permanent loss of quorum. This node must be one of them.
// See [Core.UnsafeRecover] for the risks and the errors.
func (n *Node) UnsafeRecover(ctx context.Context, voters ...coterie.NodeID) error {
	return n.Call(ctx, func(now time.Time, core *Core, id uint64) {
		core.state.cfg.owner.Gap = replica.StampGap(core.state.cfg.owner.Gap, n.clock)
		core.UnsafeRecover(now, id, voters)
	})
}

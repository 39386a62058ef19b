package paxos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// Node is a running member of a cluster, and a coterie.Replica of its state machine. The Driver in it has the calls
// that the Nodes of all protocols share: sessions, Snapshot, Status, Done, Err and Close. The Term in Status is the
// round of the ballot that this node has promised. Close does not take the node out of the cluster. A Node has no other
// goroutines than the Driver's and, unless Config.Transport is given, the TCP transport's. Every method is safe for
// concurrent use.
//
// Two leaders can have the same round, so the Term is not a fencing token. [consensus.Driver.Leadership] describes a safe token.
type Node struct {
	*consensus.Driver[*Core]

	ownsNetwork bool // Start has opened the transport
	turns       part.Turns
	diverged    atomic.Uint64     // for Metrics
	clock       *func() time.Time // Config.Driver.Clock; the pointer keeps a Node comparable
}

var _ consensus.Replica = (*Node)(nil)

// Start starts a node, or restarts one from its journal. It returns as soon as the node runs, which is before there is
// a leader. Close it.
//
// Start refuses the journal of one of the node's peers.
func Start(cfg Config) (*Node, error) {
	// Each start needs another seed, or a wiped disk could draw its former identity; see Config.validate.
	if cfg.Seed == 0 {
		cfg.Seed = rand.Uint64() | 1
	}
	cfg.driven = true
	core, err := NewCore(cfg)
	runs := cfg.node()
	news := reporter{log: cmp.Or(cfg.Log, slog.New(slog.DiscardHandler)), id: cfg.ID}
	n := &Node{turns: part.NewTurns(), clock: new(cfg.Driver.Clock), ownsNetwork: cfg.Transport == nil}
	outer := runs.Driver.Event
	runs.Driver.Event = func(now time.Time, event any) {
		news.report(event)
		if _, ok := event.(consensus.Diverged); ok {
			n.diverged.Add(1)
		}
		if outer != nil {
			outer(now, event)
		}
	}
	if err := errors.Join(err, runs.Validate()); err != nil {
		return nil, err
	}
	if n.Driver, err = consensus.StartNode(core, runs); err != nil {
		return nil, err
	}
	news.log.Info("paxos: started", "node", cfg.ID, "dir", cfg.Dir)
	return n, nil
}

// node returns the settings of a Node apart from its Core.
func (cfg Config) node() consensus.NodeConfig {
	d := cfg.Driver
	d.Transport = cfg.Transport
	d.Journal = cfg.Journal
	d.Snapshots = cfg.Snapshots
	d.StateMachine = cfg.StateMachine
	full := cfg.withDefaults()
	return consensus.NodeConfig{
		Protocol: "paxos", ID: cfg.ID, Driver: d, Dir: cfg.Dir, Peers: cfg.Voters, Listen: cfg.Listen, TLS: cfg.TLS, Log: cfg.Log,
		MaxPayload:    max(8<<20, 2*max(full.MaxMessageBytes, full.MaxCommandBytes, full.SnapshotChunkBytes)+1<<20),
		AcceptUnknown: true, Forward: true, Addresses: addressesIn, Departed: departedIn, Alone: !cfg.Join && len(cfg.Voters) == 1,
	}
}

// addressesIn yields where an event says that the members are.
func addressesIn(event any) iter.Seq2[coterie.NodeID, string] {
	var members []Member
	switch e := event.(type) {
	case located:
		members = e
	case Nominated:
		members = e.Members
	default:
		return nil
	}
	return func(yield func(coterie.NodeID, string) bool) {
		for _, m := range members {
			if !yield(m.ID, m.Address) {
				return
			}
		}
	}
}

// departedIn returns the node that an event reports as removed.
func departedIn(event any) coterie.NodeID {
	id, _ := event.(departed)
	return coterie.NodeID(id)
}

// Propose replicates a command and returns the result of the state machine, as coterie.Replica says. Only a leader
// takes one; elsewhere the error is a *coterie.NotLeaderError. A [consensus.Proposer] reaches the leader from any node, and has each
// command applied exactly once.
func (n *Node) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return n.Driver.Propose(ctx, command)
}

// Read answers a query linearizably, on any node. A node that does not lead asks the leader how far its state must be.
func (n *Node) Read(ctx context.Context, query []byte) ([]byte, error) {
	return n.Driver.Read(ctx, query)
}

// Reconfigure replaces the members of the cluster by the given members, with their addresses. Call it on the leader. A
// new member must already run, with Config.Join. Reconfigure returns when the new members decide. Nodes that are no
// members any more may then be stopped. Errors: ErrInvalidChange, ErrBusy, ErrNotCaughtUp, ErrNotLeader, and
// ErrUnknownOutcome if the leader lost its place or ctx ended meanwhile.
//
// An empty address keeps the present address of a member. Any other address must be "host:port", unless Config.Transport is given.
// A member whose address changes counts only if it answers at the new address. If the leader moves, every member that moves
// with it must answer. If too few answer, writes can pause for four election time-outs, and the error is ErrNotCaughtUp.
// A wrong address is still committed in these cases:
//   - The member is the leader, or had no address, or the quorums do not need it.
//   - The leader's Config has this address for the member. Use that if a new connection takes over one election time-out.
//   - The transport falls back to another address at which the member answers.
func (n *Node) Reconfigure(ctx context.Context, members ...Member) error {
	if err := n.checkAddresses(members...); err != nil {
		return err
	}
	return n.Call(ctx, func(now time.Time, core *Core, id uint64) { core.Reconfigure(now, id, members) })
}

// AddVoter is Reconfigure with the present members and one more. A repeated call changes nothing, and another address moves the member.
// The call waits for other changes of the members, so several nodes can join at once. ErrBusy comes only with the error of ctx.
// A node that is slow to apply the log can cause ErrNotCaughtUp: repeat the call then.
func (n *Node) AddVoter(ctx context.Context, id coterie.NodeID, address string) error {
	member := Member{ID: id, Address: address}
	if err := n.checkAddresses(member); err != nil {
		return err
	}
	return n.turns.Run(ctx, ErrBusy, func() error {
		return n.Call(ctx, func(now time.Time, core *Core, call uint64) { core.addVoter(now, call, member) })
	})
}

// checkAddresses refuses addresses that the TCP transport of this package could not dial.
func (n *Node) checkAddresses(members ...Member) error {
	for _, m := range members {
		if err := part.CheckAddress(m.ID, m.Address); err != nil && n.ownsNetwork {
			return fmt.Errorf("%w: %w", ErrInvalidChange, err)
		}
	}
	return nil
}

// UnsafeRecover makes the given voters the whole cluster, after the quorum has been lost for good. This node must be one of them.
// See [Core.UnsafeRecover] for the risks and the errors.
func (n *Node) UnsafeRecover(ctx context.Context, voters ...coterie.NodeID) error {
	return n.Call(ctx, func(now time.Time, core *Core, id uint64) {
		core.recovery.stampGap(*n.clock)
		core.UnsafeRecover(now, id, voters)
	})
}

// Metrics returns the counters of this node's Core. It waits for the present step of the Core; the error is ctx's or ErrClosed.
func (n *Node) Metrics(ctx context.Context) (Metrics, error) {
	var m Metrics
	err := n.Do(ctx, func(_ time.Time, core *Core) { m = core.Metrics() })
	m.Diverged = n.diverged.Load()
	return m, err
}

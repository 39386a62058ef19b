// Package threephase is for study, in under 500 lines: three-phase commit, which survives crashes but no partition.
//
// Run it in transport/sim to see why a commit protocol needs quorums. Do not use it in a service: take txn/twophase.
//
// A state "pre-committed" stands between the vote and the commit. No node commits before all running nodes are
// pre-committed. If the coordinator is silent, the next node moves all others to its own state. It then commits if that
// state is pre-committed, and aborts otherwise.
//
// Guarantee: all nodes decide alike, and a node that voted and never crashed decides without the coordinator. This
// holds only if every message between running nodes arrives within Config.MaxDelay. A partition looks like a crash, so
// one side may commit while the other side aborts.
//
// Limits: a Core runs one transaction. A restarted node only asks for the decision. If all nodes crash before a
// decision, they stay undecided. If the coordinator dies before any node gets its request, the others stay [Initial].
// They have promised nothing, so the application may discard them.
//
// Paper: Skeen, "Nonblocking Commit Protocols", 1981.
package threephase

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/txn"
)

// State is the progress of a node. A Core emits each new State as an event, once the State is durable.
type State byte

// The states.
const (
	Initial      State = iota // has not voted
	Waiting                   // has voted yes
	PreCommitted              // knows that all nodes voted yes
	Committed
	Aborted
)

// String returns the name of the state in lower case.
func (s State) String() string {
	return [...]string{"initial", "waiting", "pre-committed", "committed", "aborted", "invalid"}[min(s, Aborted+1)]
}

// A message is three bytes: the format, the kind, and the state of the sender. A record is a report.
const format = 1

const (
	kindRequest byte = iota // asks for the vote
	kindMove                // asks the receiver to take the state of the sender
	kindReport              // a vote, an acknowledgement or a decision
	kindInquire             // a restarted node asks for the decision
)

// turnDelays is the length of one leader's turn, in message delays: two round trips, the decision, and a margin.
const turnDelays = 7

// Config describes one node of one transaction.
type Config struct {
	ID       coterie.NodeID   // required
	Nodes    []coterie.NodeID // required, the same on all nodes: the coordinator, then its successors
	Vote     txn.Vote         // this node's vote; default No
	MaxDelay time.Duration    // the longest time for a message and the save before it; default 100 ms
}

// Core is one node. The coordinator begins at its first Tick. A Core is not safe for concurrent use.
type Core struct {
	cfg       Config
	rank      int
	state     State
	restarted bool
	asked     byte             // the kind of the round that this node leads
	missing   []coterie.NodeID // have not answered in that round; empty unless this node leads
	deadline  time.Time
	out       coterie.Outbox
}

// NewCore returns a node that has not replayed its journal. The error names the wrong field of Config.
func NewCore(cfg Config) (*Core, error) {
	rank := slices.Index(cfg.Nodes, cfg.ID)
	v := valid.New("threephase: Config.")
	v.Refuse(rank < 0 || len(slices.Compact(slices.Sorted(slices.Values(cfg.Nodes)))) < len(cfg.Nodes),
		"Nodes must list Config.ID, %q, and no node twice", cfg.ID)
	v.Refuse(cfg.MaxDelay < 0, "MaxDelay is negative")
	v.Unit("MaxDelay", cfg.MaxDelay)
	if err := v.Err(); err != nil {
		return nil, err
	}
	cfg.Nodes, cfg.MaxDelay = slices.Clone(cfg.Nodes), valid.Clamp(cmp.Or(cfg.MaxDelay, 100*time.Millisecond), turnDelays*(len(cfg.Nodes)+1))
	return &Core{cfg: cfg, rank: rank}, nil
}

// State returns the current state, which may not be durable yet.
func (c *Core) State() State { return c.state }

func (c *Core) encode(kind byte) []byte { return []byte{format, kind, byte(c.state)} }

func decode(data []byte) (kind byte, state State, err error) {
	r := wire.NewReader(data)
	_, err = r.Format(format, "threephase message")
	kind, state = byte(r.Int(int(kindInquire))), State(r.Int(int(Aborted)))
	return kind, state, cmp.Or(err, r.Done())
}

// Replay implements coterie.Core.
func (c *Core) Replay(record []byte) error {
	_, state, err := decode(record)
	if err == nil {
		c.state, c.restarted = state, true
	}
	return err
}

// Step implements coterie.Core.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	kind, theirs, err := decode(payload)
	switch {
	case err != nil:
		return err
	case !slices.Contains(c.cfg.Nodes, from):
		return fmt.Errorf("threephase: %q is not in Config.Nodes", from)
	case c.state >= Committed:
	case theirs >= Committed:
		c.decide(theirs)
	case c.restarted: // the others may have decided without this node, so its state proves nothing
	case c.state == Initial && kind == kindRequest:
		c.vote(now)
	case c.state == Initial:
		c.decide(Aborted)
	case kind == kindMove:
		c.become(theirs)
	case kind == kindReport && theirs == c.state && len(c.missing) > 0:
		if c.missing = slices.DeleteFunc(c.missing, func(n coterie.NodeID) bool { return n == from }); len(c.missing) == 0 {
			c.endRound(now)
		}
	}
	if kind != kindReport {
		c.out.Send(from, c.encode(kindReport))
	}
	return nil
}

// Tick implements coterie.Core.
func (c *Core) Tick(now time.Time) {
	switch {
	case c.state >= Committed || now.Before(c.deadline):
	case c.restarted:
		c.broadcast(kindInquire)
		c.deadline = now.Add(turnDelays * c.cfg.MaxDelay)
	case len(c.missing) > 0: // the silent nodes count as crashed
		c.endRound(now)
	case c.state != Initial: // the termination protocol: all earlier leaders have had their turns
		c.beginRound(now, kindMove)
	case c.rank == 0:
		if c.vote(now); c.state == Waiting {
			c.beginRound(now, kindRequest)
		}
	}
}

// Ready implements coterie.Core.
func (c *Core) Ready() coterie.Ready {
	c.out.Wake(c.deadline)
	return c.out.Take()
}

func (c *Core) vote(now time.Time) {
	if c.cfg.Vote == txn.No {
		c.decide(Aborted)
		return
	}
	c.become(Waiting)
	c.deadline = now.Add(time.Duration(c.rank) * turnDelays * c.cfg.MaxDelay)
}

func (c *Core) beginRound(now time.Time, kind byte) {
	c.asked, c.missing, c.deadline = kind, slices.Clone(c.cfg.Nodes), now.Add(2*c.cfg.MaxDelay)
	c.broadcast(kind)
}

func (c *Core) endRound(now time.Time) {
	switch {
	case c.state == PreCommitted:
		c.decide(Committed)
	case c.asked == kindRequest && len(c.missing) == 0:
		c.become(PreCommitted)
		c.beginRound(now, kindMove)
	default:
		c.decide(Aborted)
	}
}

// decide also tells all other nodes, because the first sender may crash within its broadcast.
func (c *Core) decide(outcome State) {
	c.become(outcome)
	c.deadline = time.Time{}
	c.broadcast(kindReport)
}

func (c *Core) become(next State) {
	if next != c.state {
		c.state = next
		c.out.Save(c.encode(kindReport))
		c.out.Emit(next)
	}
}

func (c *Core) broadcast(kind byte) {
	for _, n := range c.cfg.Nodes {
		c.out.Send(n, c.encode(kind))
	}
}

package paxoscommit

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/coordinator"
	"github.com/coterie-go/coterie/txn/internal/recent"
	"github.com/coterie-go/coterie/txn/internal/shutdown"
	"github.com/coterie-go/coterie/txn/internal/timer"
	"github.com/coterie-go/coterie/txn/internal/txnid"
)

// Events of a Core.
type (
	// Begun permits the work of a transaction. The response is [Core.Prepare] or [Core.Abort].
	Begun struct{ ID txn.ID }
	// PrepareAsked asks for Participant.Prepare. The response is [Core.Voted].
	PrepareAsked struct{ ID txn.ID }
	// SettleAsked asks for Participant.Commit or Abort, until the call succeeds. The response is [Core.Settled].
	SettleAsked struct {
		ID     txn.ID
		Commit bool
		Time   clock.Timestamp // the commit time; zero if no participant proposed a time
	}
	// Decided reports the outcome of a transaction that this node coordinates.
	Decided struct {
		ID        txn.ID
		Committed bool
		Time      clock.Timestamp // as in SettleAsked
		Reason    string          // the reason for an abort
	}
	// Abandoned takes the place of Decided if no decision came within ten minutes plus twice Config.PrepareTimeout after
	// the Prepare. The transaction may have committed, or may commit later.
	Abandoned struct{ ID txn.ID }
)

// fullPayload is the size in bytes at which a payload takes no further message.
const fullPayload = 16 << 10

// Core is one node's part of Paxos Commit, in all roles. It is not safe for concurrent use. Invariants:
//
//   - Only a participant proposes "prepared" for its instance, after its vote is durable.
//   - An abort without a ballot happens only if some participant surely never votes.
//   - Acceptors forget a transaction only after its participants have finished it, and its coordinator has
//     acknowledged or abandoned it.
type Core struct {
	cfg     Config
	group   uint32 // checksum of the acceptors
	rank    int    // position among the acceptors; -1 for another node
	quorums quorum.ReadWrite

	unchecked bool // a Node runs the Core, and no peer remembers its journal

	now     time.Time
	epoch   uint64 // number of this start
	next    uint64 // number of the next transaction; 0 before the start
	started bool   // the epoch is durable

	peers         map[coterie.NodeID]*peer
	runs          map[txn.ID]*run
	parts         map[txn.ID]*part
	finished      finished
	instances     map[txn.ID]*instances
	announcements map[txn.ID]*announcement
	unfinished    coordinator.Load // the members of runs, and the nodes that announcements wait for
	undecided     coordinator.Load // the members of the instances that are counted

	out     coterie.Outbox
	emit    func(event any) // takes the events; no event rests on a record of its batch
	timers  timer.Heap
	decoded []message // reused by Step
	busy    []*peer   // with messages or a question in this batch
	journal journal

	closing   bool               // Node.Close has begun: the node votes No, and no record waits
	receivers shutdown.Receivers // the peers that Node.Close waits for
}

// peer is another node, or this node.
type peer struct {
	id          coterie.NodeID
	early, late []byte // the payloads of this batch
	ask         bool   // this batch asks for its incarnation
	answered    uint64 // it has answered since the begin of the transactions below this number
	waiting     []*run // for its incarnation, oldest first
}

// NewCore returns a core that has not replayed its journal. The error names the wrong fields of Config.
func NewCore(cfg Config) (*Core, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	quorums, err := quorum.Symmetric(quorum.Majority(cfg.Acceptors...))
	if err != nil {
		return nil, fmt.Errorf("paxoscommit: Config.Acceptors: %w", err)
	}
	var names []byte
	for _, a := range cfg.Acceptors {
		names = wire.AppendString(names, a)
	}
	c := &Core{
		cfg: cfg, group: uint32(xxhash.Sum64(names)), rank: slices.Index(cfg.Acceptors, cfg.ID), quorums: quorums,
		peers: map[coterie.NodeID]*peer{}, runs: map[txn.ID]*run{}, parts: map[txn.ID]*part{},
		instances: map[txn.ID]*instances{}, announcements: map[txn.ID]*announcement{},
		finished: finished{voted: recent.Map[bool]{Limit: maxFinished}, dropped: map[coterie.NodeID][2]uint64{}},
	}
	c.emit = c.out.Emit
	return c, nil
}

// Step implements coterie.Core.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) (err error) {
	if c.decoded, err = c.decode(c.decoded[:0], payload); err != nil {
		return err
	}
	for i := range c.decoded {
		if m := &c.decoded[i]; !c.permitted(from, m) {
			return fmt.Errorf("paxoscommit: %s must not send %s of %s to %s", from, kindNames[m.kind], m.id, c.cfg.ID)
		}
	}
	c.advance(now)
	for i := range c.decoded {
		switch m := &c.decoded[i]; m.kind {
		case kindAsk:
			c.sendEarly(from, &message{kind: kindIncarnation, id: m.id, number: c.epoch})
		case kindIncarnation:
			c.onIncarnation(from, m)
		case kindPrepare:
			c.onPrepare(m)
		case kindReject:
			c.onReject(from, m)
		case kindDecision:
			c.onDecision(from, m)
		case kindAck:
			c.onAck(from, m.id)
		case kindForget:
			c.onForget(m.id)
		default:
			c.stepAcceptor(from, m)
		}
	}
	return nil
}

// permitted reports whether the sender and this node have the roles for a message.
func (c *Core) permitted(from coterie.NodeID, m *message) bool {
	switch m.kind {
	case kindAsk, kindIncarnation, kindReject, kindAck:
		return true
	case kindPrepare:
		return from == coordinatorOf(m.id) && slices.Contains(m.members, c.cfg.ID)
	case kindDecision, kindForget:
		return slices.Contains(c.cfg.Acceptors, from) || from == coordinatorOf(m.id)
	case kindVote:
		return c.rank >= 0 && slices.Contains(m.members, from)
	case kindClose:
		return c.rank >= 0 && from == coordinatorOf(m.id)
	default:
		return c.rank >= 0 && slices.Contains(c.cfg.Acceptors, from)
	}
}

func coordinatorOf(id txn.ID) coterie.NodeID {
	node, _, _, _ := txnid.Parse(id)
	return node
}

// Tick implements coterie.Core.
func (c *Core) Tick(now time.Time) {
	c.advance(now)
	c.timers.Run(now)
}

// advance notes the time. Its first call begins a new epoch and resumes the transactions of the journal.
func (c *Core) advance(now time.Time) {
	c.now = now
	if c.next > 0 {
		return
	}
	if c.epoch == 0 && c.unchecked {
		// The journal may have been lost. With its previous IDs the node would take an old decision for the outcome of a new
		// transaction. A random epoch would not do, because participants reject an epoch below those that they have forgotten.
		c.epoch = uint64(max(now.UnixMicro(), 0))
	}
	c.epoch, c.next = c.epoch+1, 1
	c.checkpoint()
	c.send(c.cfg.ID, &message{kind: kindIncarnation, id: c.nextID(), number: c.epoch})
	for _, id := range slices.Sorted(maps.Keys(c.parts)) {
		c.sendVote(c.parts[id])
	}
	for _, id := range slices.Sorted(maps.Keys(c.instances)) {
		c.awaitVotes(c.instances[id])
	}
}

func (c *Core) nextID() txn.ID { return txnid.Make(c.cfg.ID, c.epoch, c.next) }

// Ready implements coterie.Core.
func (c *Core) Ready() coterie.Ready {
	c.flushJournal()
	for _, p := range c.busy {
		if p.ask {
			c.sendEarly(p.id, &message{kind: kindAsk, id: c.nextID()})
		}
		c.flushPeer(p)
		p.ask = false
	}
	c.busy = c.busy[:0]
	c.out.Wake(c.timers.Next())
	return c.out.Take()
}

func (c *Core) flushPeer(p *peer) {
	if len(p.early) > 0 {
		c.out.SendEarly(p.id, append(c.header(5+len(p.early)), p.early...))
	}
	if len(p.late) > 0 {
		c.out.Send(p.id, append(c.header(5+len(p.late)), p.late...))
	}
	p.early, p.late = p.early[:0], p.late[:0]
}

func (c *Core) peer(id coterie.NodeID) *peer {
	p := c.peers[id]
	if p == nil {
		p = &peer{id: id}
		c.peers[id] = p
	}
	return p
}

// contact returns a peer to which this batch sends something.
func (c *Core) contact(id coterie.NodeID) *peer {
	p := c.peer(id)
	if size := len(p.early) + len(p.late); size >= fullPayload {
		c.flushPeer(p)
	} else if size == 0 && !p.ask {
		c.busy = append(c.busy, p)
	}
	return p
}

// send queues a message that leaves when the records of the batch are durable.
func (c *Core) send(to coterie.NodeID, m *message) {
	p := c.contact(to)
	p.late = m.append(p.late)
}

// sendEarly queues a message that rests on no record but the epoch.
func (c *Core) sendEarly(to coterie.NodeID, m *message) {
	if !c.started {
		c.send(to, m)
		return
	}
	p := c.contact(to)
	p.early = m.append(p.early)
}

// retry is a timer whose pauses grow.
type retry struct {
	timer.Timer
	tries int
}

func (c *Core) wakeAfter(r *retry, d time.Duration) { c.timers.Set(&r.Timer, c.now.Add(d)) }
func (c *Core) stop(r *retry)                       { c.timers.Set(&r.Timer, time.Time{}) }

func (c *Core) retryLater(r *retry) {
	c.wakeAfter(r, timer.Backoff(c.cfg.Resend, r.tries))
	r.tries++
}

// Status counts the unfinished transactions of a node, by role.
type Status struct {
	Coordinating int      `help:"Unfinished transactions that this node coordinates."`
	Taking       int      `help:"Unfinished transactions in which this node is a participant."`
	Accepting    int      `help:"Unfinished transactions in which this node is an acceptor."`
	InDoubt      []txn.ID `metric:"-"` // the participant has voted and waits for the decision; sorted
	// Unacknowledged counts, for each node, the decisions that this node still repeats to it.
	Unacknowledged map[coterie.NodeID]int `metric:"label=peer" help:"Decisions that this node still repeats to the peer."`
}

// Status returns the unfinished transactions.
func (c *Core) Status() Status {
	s := Status{Coordinating: len(c.runs), Taking: len(c.parts), Accepting: len(c.instances)}
	for id, p := range c.parts {
		if p.phase == prepared {
			s.InDoubt = append(s.InDoubt, id)
		}
	}
	slices.Sort(s.InDoubt)
	if len(c.announcements) > 0 {
		s.Unacknowledged = make(map[coterie.NodeID]int)
	}
	for _, a := range c.announcements {
		for _, n := range a.waiting {
			s.Unacknowledged[n]++
		}
	}
	return s
}

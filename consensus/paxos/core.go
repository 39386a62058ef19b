package paxos

import (
	"cmp"
	"math"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// instant is a point of the node's monotonic clock, counted from its first Tick.
type instant = part.Instant

const (
	never = part.Never
	long  = part.Long
)

// Core is one node of Multi-Paxos, proposer, acceptor and learner in one: a consensus.Core. Its invariants, held
// between calls:
//   - applied <= emitted <= chosen, and every slot through Core.chosen has a chosen value (Lamport 2001, §3)
//   - the ballot promised never goes back, and no slot was accepted in a higher one (P1a)
//   - the value of a chosen slot never changes (P2)
//   - a leader leads the ballot that it has promised
//   - it proposes one value per slot and ballot, and in no slot beyond chosen + Alpha
//   - that value is from the highest ballot that a phase 1 quorum reported, if any (P2c)
//   - votes are counted by node, slot and ballot; the leader's own vote is a message to itself, after the sync
//
// A Core is not safe for concurrent use.
type Core struct {
	cfg  Config
	rand rand.PCG
	out  coterie.Outbox

	// The acceptor. Its state is durable.
	promised Ballot
	log      slotLog
	base     base
	records  records

	// The learner.
	chosen   uint64 // every slot through this slot is chosen
	told     notice
	delivery delivery
	behind   pull
	recv     receiving
	server   snapshotServer
	spool    spooledLog

	// The proposer.
	round  uint64         // the highest round that this node has seen
	bid    *bid           // this node's present ballot; nil unless the node is a candidate or the leader
	lead   *leadership    // nil unless the node is the leader
	leader coterie.NodeID // "" if no leader is known
	timer  electionTimer
	roll   part.RollCall
	polls  uint64 // since this node last had a leader that could commit

	// The cluster, see reconfigure.go, identity.go and disk.go.
	confs    configurations
	book     book
	folder   folder
	peers    *greeting.Gate // nil before boot
	settings memberSettings
	disk     diskCheck
	founding founding
	recovery *recovery // nil unless UnsafeRecover is in progress
	summons  summons

	origin time.Time // the time of the first Tick
	now    instant

	ask     part.Questions // the reads that wait for the leader's answer
	ack     ack
	in      message // the message that Step handles
	fit     int     // bounds the encoded values of a message, for a transport that has refused one
	arena   []byte  // the memory in which small messages are encoded
	metrics Counters
}

// base is the state before the log: a snapshot and its last slot.
type base struct {
	slot     uint64
	snapshot consensus.Snapshot // Name is empty if there is none
	known    bool               // a record holds this base
	damaged  bool               // the snapshot's file could not be read
}

// NewCore returns the Core of one node, to be given its records by Replay and then its first Tick.
func NewCore(cfg Config) (*Core, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	conf, err := newConfiguration(0, cfg.members(), cfg.Quorums)
	if err != nil {
		return nil, err
	}
	c := &Core{
		confs: configurations{conf}, timer: newElectionTimer(cfg.ElectionTimeout), book: newBook(cfg.Voters),
		server: snapshotServer{linger: 2 * cfg.ElectionTimeout}, settings: newMemberSettings(&cfg),
		disk: diskCheck{met: map[coterie.NodeID]acquaintance{}}, founding: founding{due: never}, fit: math.MaxInt,
	}
	c.spool = spooledLog{
		Spool: part.Spool{Out: &c.out, Seed: cfg.Seed, Memory: max(4*cfg.TrailingBytes, int(cmp.Or(cfg.Driver.SnapshotBytes, 64<<20)))},
		state: part.State{Durable: replica.Find(cfg.StateMachine).Durable != nil}, pupils: map[coterie.NodeID]*pupil{},
		outrun: map[coterie.NodeID]greeting.ID{},
	}
	cfg.StateMachine, cfg.Transport, cfg.Journal, cfg.Snapshots, cfg.Voters = nil, nil, nil, nil, nil
	cfg.TLS, cfg.Log, cfg.Driver = nil, nil, consensus.Config{}
	c.cfg = cfg
	c.rand.Seed(cfg.Seed, 0x7061786f73)
	return c, nil
}

func (c *Core) booted() bool { return c.peers != nil }

// boot is the first Tick: the journal has been read.
func (c *Core) boot(now time.Time) {
	c.origin = now
	c.chosen = c.base.slot
	c.spool.state.Note(c.base.snapshot)
	c.trimReplayed()
	if c.log.start > c.base.slot {
		panic("paxos: the journal lacks the slots between the snapshot and the log")
	}
	c.delivery.skipTo(c.base.slot, &c.log)
	if !c.base.known {
		c.base.known = true
		c.saveBase()
	}
	if !c.promised.IsZero() {
		// After a restart the node has forgotten whether it had just heard from a leader. It therefore keeps the
		// longest promise that it may have made: to take part in no other node's ballot.
		c.timer.heard = 0
	}
	if c.base.snapshot.Name != "" {
		c.out.Emit(consensus.Installed{Index: c.base.slot, Snapshot: c.base.snapshot})
	}
	c.behind.due = never
	c.ask = part.NewQuestions(c.rand.Uint64())
	c.configured()
	c.advance()
	if c.cfg.driven {
		c.locateAll()
	}
	c.identify()
	c.becomeFollower("")
	if ids := c.memberIDs(); len(ids) == 1 && ids[0] == c.cfg.ID {
		c.timer.due = c.now // no other node can lead
	}
}

// enter begins every input. It advances the clock. A leader that may have lost its quorum resigns before it does anything else.
func (c *Core) enter(now time.Time) {
	if !c.booted() {
		c.boot(now)
	}
	if at := now.Sub(c.origin); at > c.now {
		c.now = at
	}
	if c.lead != nil && c.now >= c.lead.contact.Until {
		c.metrics.Resigned++
		c.becomeFollower("")
	}
}

// Step takes one message from another node, or from itself. A node counts its own votes by messages to itself.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	if greeting.Is(payload) {
		return c.handleGreeting(now, from, payload)
	}
	payload, tag := greeting.Unwrap(payload)
	m := &c.in
	if err := m.decode(payload, c.promised); err != nil {
		return err
	}
	if m.kind == kindSurvey || m.kind == kindStanding {
		return c.stepRecovery(now, from, m)
	}
	recovers := c.transfersRecovery(from, m)
	if !recovers && !c.belongs(from, m) {
		return nil
	}
	if err := c.check(from, m); err != nil {
		return err
	}
	c.enter(now)
	defer c.checkInvariants()
	c.book.keep(c.now, &c.out, from)
	c.founding.noteInvitation(m)
	if c.leader == "" && c.confs.newest().has(from) {
		c.roll.Hear(c.now, from)
	}
	if recovers || (!c.frozen() && c.passes(from, tag, m)) {
		c.dispatch(from, m, payload)
	}
	return nil
}

// dispatch hands a message that counts to its part of the protocol.
func (c *Core) dispatch(from coterie.NodeID, m *message, payload []byte) {
	c.round = max(c.round, m.ballot.Round)
	switch m.kind {
	case kindPrepare:
		c.handlePrepare(from, m)
	case kindPromise:
		c.handlePromise(from, m)
	case kindAccept:
		c.handleAccept(from, m, payload)
	case kindAccepted:
		c.handleAccepted(from, m)
	case kindRefused:
		c.handleRefused(from, m)
	case kindLearn:
		c.handleLearn(from, m)
	case kindChosen:
		c.handleChosen(from, m, payload)
	case kindSnapshot:
		c.handleSnapshot(from, m)
	case kindRead:
		c.handleRead(from, m)
	case kindReadReply:
		c.handleReadReply(m)
	case kindWhole:
		c.handleWhole(from, m)
	case kindState, kindBase, kindFolder, kindSurvey, kindStanding:
	}
}

// check refuses a message that no correct node sends, before anything has changed.
func (c *Core) check(from coterie.NodeID, m *message) error {
	switch m.kind {
	case kindState, kindBase, kindFolder:
		return m.wrong("is a record, not a message")
	case kindPrepare, kindAccept:
		switch {
		case m.ballot.Node != from:
			return m.wrong("is from " + string(from))
		case from == c.cfg.ID:
			return m.wrong("is from the node itself")
		case m.first == 0 || m.ballot.Round == 0:
			return m.wrong("has no slot or no round")
		}
	case kindSnapshot:
		if len(m.confs) == 0 || from == c.cfg.ID {
			return m.wrong("makes no sense")
		}
	case kindPromise, kindAccepted, kindRefused, kindLearn, kindChosen, kindRead, kindReadReply, kindWhole, kindSurvey, kindStanding:
	}
	switch m.kind {
	case kindPromise, kindAccept, kindChosen:
		if err := m.readValues(); err != nil {
			return err
		}
		return c.contradicts(m)
	default:
		return nil
	}
}

// contradicts returns an error for a message that would change a chosen value: a node has lost its disk, or is
// Byzantine.
func (c *Core) contradicts(m *message) error {
	for i := range m.metas {
		s, _ := c.log.get(m.first + uint64(i))
		// Else it may be legitimate: acceptors hold what was never chosen, and deposed leaders propose it.
		if v := &m.metas[i]; s != nil && s.state == chosen && v.state == chosen && c.log.ballot(s.origin) != v.origin {
			return m.wrong("contradicts what is chosen")
		}
	}
	return nil
}

// Tick lets time pass: heartbeats, ballots and every time-out.
func (c *Core) Tick(now time.Time) {
	c.enter(now)
	defer c.checkInvariants()
	switch {
	case c.lead != nil:
		c.tickLeader()
	case c.now >= c.timer.due:
		c.campaign()
	case c.bid != nil && c.now >= c.bid.retry:
		c.repeatPrepare()
	}
	c.tickLearner()
	c.tickReads()
	if c.now >= c.founding.due {
		c.tickFounding()
	}
}

// Propose queues a command if this node leads.
func (c *Core) Propose(now time.Time, id uint64, command []byte) {
	c.enter(now)
	switch {
	case c.settings.tooLarge(command):
		c.reject(id, c.settings.errTooLarge(command))
	case c.lead == nil:
		c.reject(id, c.notLeader())
	case c.delivery.overloaded(len(command), c.cfg.MaxPendingBytes):
		c.reject(id, coterie.ErrOverloaded)
	default:
		c.metrics.Proposals++
		c.lead.queue = append(c.lead.queue, consensus.Entry{ID: id, Term: c.bid.ballot.Round, Command: command})
		c.delivery.pending += len(command)
	}
}

// Applied says how far the state machine is.
func (c *Core) Applied(now time.Time, index uint64) {
	c.enter(now)
	c.delivery.apply(index)
	if c.behind.paused && !c.applyLags() {
		c.behind.paused = false
		c.learn()
	}
}

// Ready ends a batch. It encodes the messages of the batch once for all acceptors.
func (c *Core) Ready() coterie.Ready {
	if c.booted() {
		if c.recovery != nil {
			c.proceedRecovery()
		}
		if c.lead != nil {
			c.propose()
		}
		c.flushAck()
		c.flushAsked()
		if c.records.promiseUnsaved {
			c.saveState()
		}
		c.metrics.Committed += c.delivery.emit(&c.out, &c.log, c.chosen, c.cfg.MaxUnapplied)
		c.flushBook()
		c.delivery.emitLeader(&c.out, consensus.Leader{ID: c.leader, Term: c.promised.Round})
		c.flushGate()
		c.wake()
	}
	ready := c.out.Take()
	if c.booted() {
		c.peers.Seal(ready.Send)
	}
	return ready
}

// wake asks for the next Tick.
func (c *Core) wake() {
	at := c.timer.due
	switch {
	case c.lead != nil:
		at = min(c.lead.beatDue, c.lead.contact.Until)
	case c.bid != nil:
		at = min(at, c.bid.retry)
	}
	at = min(at, c.ask.Due, c.behind.due, c.founding.due, c.server.due())
	if c.recovery != nil {
		at = min(at, c.recovery.askAt)
	}
	if at != never {
		c.out.Wake(c.origin.Add(at))
	}
}

func (c *Core) reject(id uint64, err error) {
	c.metrics.Rejected++
	c.out.Emit(consensus.Rejected{ID: id, Err: err})
}

func (c *Core) notLeader() error { return &coterie.NotLeaderError{Leader: c.leader} }

// send encodes a message that leaves when the batch is durable.
func (c *Core) send(to coterie.NodeID, m *message) { c.out.Send(to, c.encode(m)) }

// arenaSize is the piece of memory that small messages share.
const arenaSize = 4096

// encode puts a small message, in its envelope, into the arena. Messages share the arena, but no byte of it is used twice.
func (c *Core) encode(m *message) []byte {
	m.group = c.folder.Group
	if cap(c.arena)-len(c.arena) < 128 {
		c.arena = make([]byte, 0, arenaSize)
	}
	begin := len(c.arena)
	b := m.encode(c.peers.Envelope(c.arena))
	if cap(b) == cap(c.arena) {
		c.arena = b
	} // else the message was too long for the arena, and has memory of its own
	return b[begin:len(b):len(b)]
}

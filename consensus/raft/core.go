package raft

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
)

// State is the state of a node in its term: follower, candidate or leader (§5.1).
type State uint8

// StateRole is the old name of [State].
//
// Deprecated: use [State].
type StateRole = State

// The states of a node. A PreCandidate asks whether it could win before it disturbs anybody (thesis §9.6).
const (
	Follower State = iota
	PreCandidate
	Candidate
	Leader
)

// String returns "follower", "pre-candidate", "candidate" or "leader".
func (r State) String() string {
	return [...]string{"follower", "pre-candidate", "candidate", "leader"}[r]
}

// instant is a point of the node's monotonic clock, counted from its first Tick.
type instant = part.Instant

const (
	never = part.Never
	long  = part.Long
)

// Core is one node's Raft state: a consensus.Core. Its invariants, held between calls:
//   - applied <= emitted <= committed <= last log index (§5.3)
//   - terms of the log never decrease, and none exceeds the node's (§5.3)
//   - at most one vote per term, saved before it is told (§5.2, Election Safety)
//   - a leader's log grows only (§5.3, Leader Append-Only), and the leader counts itself by a message to itself, after
//     the sync
//   - the configuration is the last one in the log, committed or not (§6)
//   - of a peer, match < next; match is 0 in every new term and every new membership of the peer
//
// A Core is not safe for concurrent use.
type Core struct {
	cfg  settings
	rand rand.PCG
	out  coterie.Outbox

	// Persistent state (figure 2).
	term    uint64
	vote    coterie.NodeID
	log     entryLog
	base    base
	ident   identity
	journal journal

	// Volatile state (figure 2).
	role      State
	leader    coterie.NodeID // "" if no leader is known
	committed uint64
	apply     applyQueue
	election  election
	follow    followership
	lead      *leadership    // nil unless this node leads
	ask       part.Questions // the reads that were forwarded to the leader (§8)

	// Time.
	clock nodeClock
	now   instant
	timer electionTimer

	// Members (§6).
	conf     configLog
	mayLead  bool // this node is a voter of conf, on either side
	witness  bool // this node holds no data
	peers    gate
	recovery *recovery // nil unless UnsafeRecover is in progress

	// Snapshots (§7).
	cut    cutLog
	spool  spooledLog
	sender snap.Sender
	recv   receiving

	buffers buffers
	news    announcer
	metrics Counters
	traced  traced
}

// base is the state before the log: the snapshot, its last entry and the configuration at that entry.
type base struct {
	index, term uint64
	members     Membership
	snapshot    consensus.Snapshot // Name is empty if there is none: a new cluster, a witness
	known       bool               // a record says so
}

// NewCore returns the Core of one node, to be given its records by Replay and then its first Tick.
func NewCore(cfg Config) (*Core, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	c := &Core{cfg: cfg.settings(), timer: electionTimer{due: never, heard: long}}
	c.base.members = cfg.bootstrap() // unless a record says otherwise
	c.peers.maxCommand, c.peers.leastTimeout = cfg.MaxCommandBytes, cfg.ElectionTimeout
	c.spool.Spool = part.Spool{Out: &c.out, Seed: cfg.Seed, Memory: cfg.MaxLogBytes}
	c.spool.state.Durable = replica.Find(cfg.StateMachine).Durable != nil
	c.rand.Seed(cfg.Seed, 0x72616674)
	return c, nil
}

// boot is the first Tick: the log is whole now.
func (c *Core) boot(now time.Time) {
	c.clock = nodeClock{started: true, origin: now}
	fresh := !c.base.known
	if fresh {
		c.base.known = true
		c.conf.configuration = configuration{Membership: c.base.members}
	}
	c.dropUnfitTail()
	promised := c.ident.restart(&c.rand, c.cfg.ElectionTimeout)
	if fresh || c.ident.folder.Starts > 0 {
		c.saveBase()
	}
	if c.log.start > c.base.index {
		panic("raft: the journal lacks the entries between the snapshot and the log")
	}
	if c.term > 0 {
		// After a restart the node has forgotten its promises. It therefore keeps the longest promise that it can have
		// made: to elect no other node within an election time-out after a message of the leader. The time-out may have
		// been longer then.
		c.timer.heard = max(0, promised-c.cfg.ElectionTimeout)
	}
	c.committed = c.base.index
	c.apply.restart(&c.log, c.base.index)
	c.rebased()
	c.ask = part.NewQuestions(c.rand.Uint64())
	c.trace(TraceInit, nil, "")
	c.peers.Gate = greeting.NewGate(greeting.Config{ID: c.cfg.ID, Retry: c.cfg.ElectionTimeout, Remedy: joinRemedy})
	c.introduceSelf()
	if c.group() != 0 {
		c.out.Emit(consensus.Upgraded{Version: greeting.Version})
	}
	if c.base.snapshot.Name != "" {
		c.apply.loading = true
		c.out.Emit(consensus.Installed{Index: c.base.index, Snapshot: c.base.snapshot})
	}
	c.adoptNewest()
	c.peers.Restore(c.ident.folder.memory)
	c.becomeFollower(c.term, "")
	if c.mayLead && len(c.conf.System().Nodes()) == 1 {
		c.timer.due = c.now // there is nobody to wait for
	}
	if c.cfg.driven && c.empty() && c.mayLead { // the election changes all greetings, so only the first candidate needs them now
		c.peers.Postpone(c.clock.time(c.timer.due))
	}
}

// enter begins every input. It advances the time. A leader that a quorum may have left then steps down before it does
// anything else. A process that was paused, or whose disk hung, therefore does not act on outdated knowledge.
func (c *Core) enter(now time.Time) {
	if !c.clock.started {
		c.boot(now)
	}
	c.now = max(c.now, c.clock.instant(now))
	if c.lead != nil && c.now >= c.lead.contact.Until && !c.answered() {
		c.metrics.Resigned++
		c.becomeFollower(c.term, "")
	}
}

// Step takes one message from another node, or from itself: replies of its own are how it counts itself.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	if greeting.Is(payload) {
		return c.handleGreeting(now, from, payload)
	}
	plain, tag := greeting.Unwrap(payload)
	m := &c.buffers.in
	if err := m.decode(plain); err != nil {
		return err
	}
	if c.log.last() == 0 {
		c.hearStranger(now, from, m)
	}
	if m.kind != kindAppend && (c.recovery != nil || c.founding()) {
		c.hearAnyCluster(now, from, m)
	}
	if m.kind == kindStanding || !c.belongs(from, m) {
		return nil
	}
	if err := c.check(from, m); err != nil {
		return err
	}
	c.enter(now)
	defer c.checkInvariants()
	if c.cfg.driven && c.leader == "" && c.conf.has(from) {
		c.election.roll.Hear(c.now, from)
	}
	if !c.passes(from, tag, m) || (m.kind == kindAppend && c.holdEarly(from, m, payload)) {
		return nil
	}
	c.noteCaller(from, m)
	c.traceReceive(m, from)
	admitted := c.admit(from, m)
	c.traceNews()
	if !admitted {
		return nil
	}
	if m.modern && (m.kind == kindAppend || m.kind == kindSnapshot) && c.empty() {
		c.enroll(false)
	}
	c.dispatch(from, m, plain)
	return nil
}

// dispatch hands a message that counts to its part of the protocol.
func (c *Core) dispatch(from coterie.NodeID, m *message, payload []byte) {
	switch m.kind {
	case kindAppend:
		c.handleAppend(from, m, payload)
		if m.count > manyEntries {
			m.entries = nil
			c.log.tidy()
		}
		c.stepEarly()
	case kindAppendReply:
		c.handleAppendReply(from, m)
	case kindVote:
		c.handleVote(from, m)
	case kindVoteReply:
		c.handleVoteReply(from, m)
	case kindSnapshot:
		c.handleSnapshot(from, m)
	case kindSnapshotReply:
		c.handleSnapshotReply(from, m)
	case kindTimeoutNow:
		c.handleTimeoutNow(from)
	case kindRead:
		c.handleRead(from, m)
	case kindReadReply:
		c.handleReadReply(from, m)
	case kindIntroduce:
		c.handleIntroduce(from, m)
	case kindClaim:
		c.handleClaim(from, m)
	case kindWhole:
		c.handleWhole(from, m)
	case kindState, kindBase, kindGreeting, kindStanding:
	}
}

// hearAnyCluster shows a message to the two steps that learn from other clusters too.
func (c *Core) hearAnyCluster(now time.Time, from coterie.NodeID, m *message) {
	c.enter(now)
	if c.founding() {
		c.hearSettler(from, m)
	}
	if c.recovery != nil {
		c.hearSurvivor(from, m)
	}
}

// check refuses what no correct node sends, before anything has changed. The entries of an append are decoded into
// the room behind the log, where the common case needs them.
func (c *Core) check(from coterie.NodeID, m *message) error {
	switch m.kind {
	case kindState, kindBase:
		return m.wrong("is a record, not a message")
	case kindAppend, kindSnapshot:
		switch {
		case from == c.cfg.ID:
			return m.wrong("from the node itself")
		case m.term == 0:
			return m.wrong("of term 0")
		case m.index == 0 && m.at != 0:
			return m.wrong("names a term of entry 0")
		case m.term == c.term && c.role == Leader:
			return m.wrong("from a second leader of the term")
		}
	case kindVote, kindClaim, kindWhole:
		if from == c.cfg.ID {
			return m.wrong("from the node itself")
		}
	case kindAppendReply, kindVoteReply, kindSnapshotReply, kindTimeoutNow, kindRead, kindReadReply,
		kindIntroduce, kindGreeting, kindStanding:
	}
	if m.kind == kindAppend && m.count > 0 {
		if m.count > manyEntries {
			if err := m.skim(); err != nil {
				return err
			}
		}
		m.body = c.buffers.kept.own(c.now, m.body)
		m.entries = c.log.room(m.count)
		return m.readEntries(m.entries)
	}
	return nil
}

// admit compares terms (§5.1): it brings the node up to the message's, answers a message from the past and reports
// whether the message counts.
func (c *Core) admit(from coterie.NodeID, m *message) bool {
	switch {
	case m.kind == kindReadReply:
		return true // a read index that a leader has confirmed stays right
	case m.kind == kindVote && m.pre, m.kind == kindVoteReply && m.pre && !m.refused:
		return true // speaks of a term that has not begun
	case m.kind == kindIntroduce && m.term == 0:
		return true // speaks of no term
	case m.term > c.term:
		if m.kind == kindVote && !m.forced && c.protectsLeader() {
			c.metrics.VotesIgnored++
			return false
		}
		leader := coterie.NodeID("")
		if m.kind == kindAppend || m.kind == kindSnapshot {
			leader = from
		}
		c.becomeFollower(m.term, leader)
	case m.term < c.term:
		// Silence would be safe. But a deposed leader, or a leader behind this node's term, must learn of the newer
		// term. Otherwise a node that campaigned while it was cut off could never rejoin.
		switch m.kind {
		case kindAppend, kindSnapshot:
			c.send(from, &message{kind: kindAppendReply, term: c.term, refused: true})
			return false
		case kindVote:
			c.send(from, &message{kind: kindVoteReply, term: c.term, refused: true})
			return false
		case kindRead:
			return true
		default:
			return false
		}
	}
	return true
}

// Tick lets time pass: heartbeats, elections and every time-out.
func (c *Core) Tick(now time.Time) {
	c.enter(now)
	defer c.checkInvariants()
	c.stepEarly()
	switch {
	case c.lead != nil:
		c.tickLeader()
	case c.now >= c.timer.due:
		c.campaign()
	}
	c.tickReads()
}

// Propose appends a command to the log if this node leads.
func (c *Core) Propose(now time.Time, id uint64, command []byte) {
	c.enter(now)
	switch {
	case len(command) > c.peers.maxCommand && consensus.CommandBytes(command) > c.peers.maxCommand:
		size := consensus.CommandBytes(command)
		c.reject(id, fmt.Errorf("%w: %d bytes, Config.MaxCommandBytes is %d", ErrTooLarge, size, c.peers.maxCommand))
	case c.outside():
		c.reject(id, ErrRemoved)
	case c.lead == nil:
		c.noteWork()
		c.reject(id, c.notLeader())
	case c.lead.transfer.target != "":
		c.reject(id, &coterie.NotLeaderError{Leader: c.lead.transfer.target})
	case c.apply.full(len(command), c.cfg.MaxPendingBytes):
		c.reject(id, coterie.ErrOverloaded)
	default:
		c.metrics.Proposals++
		c.log.append(consensus.Entry{ID: id, Term: c.term, Command: command})
		c.apply.pending += len(command)
		if !c.cfg.driven {
			c.out.Emit(consensus.Appended{ID: id, Index: c.log.last(), Term: c.term})
		}
	}
}

// Ready ends a batch. It encodes the messages of the batch once for all peers.
func (c *Core) Ready() coterie.Ready {
	if c.clock.started {
		if c.recovery != nil {
			c.proceedRecovery()
		}
		if c.lead != nil {
			c.replicate()
		}
		c.flushReply()
		c.flushAsked()
		if c.journal.dirty {
			c.saveState()
		}
		c.emitCommitted()
		c.flushGate()
		c.announceLeader()
		c.scheduleTick()
	}
	ready := c.out.Take()
	if c.clock.started {
		c.peers.Seal(ready.Send)
	}
	c.traceReady(ready)
	return ready
}

// scheduleTick asks for the next Tick.
func (c *Core) scheduleTick() {
	at := c.timer.due
	if c.lead != nil {
		at = c.lead.due()
	}
	at = min(at, c.ask.Due, c.follow.early.due())
	if r := c.recovery; r != nil {
		at = min(at, r.askAt, r.deadline)
	}
	if at != never {
		c.out.Wake(c.clock.time(at))
	}
}

func (c *Core) reject(id uint64, err error) {
	c.metrics.Rejected++
	c.out.Emit(consensus.Rejected{ID: id, Err: err})
}

func (c *Core) notLeader() error { return &coterie.NotLeaderError{Leader: c.leader} }

// send encodes a message that leaves when the batch is durable.
func (c *Core) send(to coterie.NodeID, m *message) {
	c.stamp(m)
	c.trace(TraceSend, m, to)
	c.out.Send(to, c.encode(m))
}

// encode puts a small message, in its envelope, into memory that it shares with others, never used twice.
func (c *Core) encode(m *message) []byte {
	a := &c.buffers.sent
	a.reserve(c.now, 64)
	begin := len(a.piece)
	a.piece = m.encode(c.peers.Envelope(a.piece))
	return a.from(begin)
}

package raft

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/quorum"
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

	// Persistent state (figure 2), in records.
	term   uint64
	vote   coterie.NodeID
	log    entryLog
	base   base
	dirty  bool   // term or vote are not in a record yet
	folder folder // identity of the cluster and of this disk
	saves  uint64 // records so far, replayed or saved
	marks  []mark // the records that hold entries, oldest first

	// Volatile state (figure 2).
	role      State
	leader    coterie.NodeID // "" if none is known
	committed uint64
	emitted   uint64 // the entries through it went out as Committed or in an Installed
	applied   uint64
	loading   bool         // the state machine has not restored the snapshot of the last Installed yet
	unapplied part.Backlog // what was emitted beyond applied
	pending   int          // bytes in the log beyond emitted

	conf       configuration
	confs      []configuration // those after the base's, oldest first; the last is conf
	mayLead    bool            // this node is a voter of conf, on either side
	witness    bool            // this node holds no data
	announced  Membership      // what the last ConfigChanged said
	introduced Membership      // from the leader; empty once this log has the leader's configuration
	agreed     Membership      // the configuration that was committed last
	settled    uint64          // index of the configuration that was last announced as committed
	arrivals   arrivals        // how the learners came to their addresses
	founder    founder         // while the log is empty
	recovery   *recovery       // nil unless UnsafeRecover is in progress
	parting    *parting        // nil unless UnsafeRecover has made a new cluster since this node started

	peers      *greeting.Gate // the members' greetings, and the verdicts on their messages
	suitor     coterie.NodeID // the last leader or candidate of a cluster that addressed this node while it had no identity
	expelled   bool           // a leader has said that this node is no member
	legacy     bool           // an empty log, and a leader without formatModern
	maxCommand int            // bytes, the least of all members'

	listed map[coterie.NodeID]string // the addresses in the Config

	leastTimeout time.Duration // of elections, of all members: a lease rests on what each of them promises

	// Time.
	booted bool
	origin time.Time
	now    instant
	electionTimer
	quietMode

	ballots quorum.Tally
	backers []coterie.NodeID // who has voted for this node in the election in progress
	unsure  []coterie.NodeID // who would, but for a lost disk

	attempts uint64         // campaigns since there was a leader
	lead     *leadership    // nil unless leader
	ask      part.Questions // reads forwarded to the leader
	recv     receiving      // the snapshot that is coming in
	ack      reply          // to the leader, one a batch
	epoch    uint64         // the newest configuration that the leader of this term has sent anything under
	retired  []string       // snapshots that no record names, but that still travel

	lastLeader consensus.Leader // what the last Leader event said
	in         message          // under Step
	arena      arena            // where small messages are encoded
	kept       arena            // where small entries are kept
	cut        cutLog
	received   uint64      // snapshots that began to come in
	sender     snap.Sender // of snapshots
	metrics    Counters
	told       told // by Config.Trace
}

// base is the state before the log: the snapshot, its last entry and the configuration at that entry.
type base struct {
	index, term uint64
	members     Membership
	snapshot    consensus.Snapshot // Name is empty if there is none: a new cluster, a witness
	known       bool               // a record says so
}

// configuration is a Membership and the index of the entry that made it so.
type configuration struct {
	index uint64
	Membership
}

// NewCore returns the Core of one node, to be given its records by Replay and then its first Tick.
func NewCore(cfg Config) (*Core, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	c := &Core{cfg: cfg.settings(), listed: cfg.addresses(), electionTimer: electionTimer{electionDue: never, heard: long}}
	c.base.members = cfg.bootstrap() // unless a record says otherwise
	c.maxCommand, c.leastTimeout = cfg.MaxCommandBytes, cfg.ElectionTimeout
	c.rand.Seed(cfg.Seed, 0x72616674)
	return c, nil
}

// boot is the first Tick: the log is whole now.
func (c *Core) boot(now time.Time) {
	c.booted, c.origin = true, now
	fresh := !c.base.known
	if fresh {
		c.base.known = true
		c.conf = configuration{Membership: c.base.members}
	}
	c.dropHollowTail()
	promised := c.folder.timeout
	c.folder.timeout = c.cfg.ElectionTimeout
	if c.folder.Starts > 0 {
		c.folder.Start(&c.rand)
	} else {
		c.folder.Folder = greeting.Passing(&c.rand)
	}
	if c.folder.lost != 0 { // this may be a copy from during a loss that has ended, which the leader would take for late answers
		c.folder.lost = uint64(greeting.Draw(&c.rand))
	}
	if fresh || c.folder.Starts > 0 {
		c.saveBase()
	}
	if c.log.start > c.base.index {
		panic("raft: the journal lacks the entries between the snapshot and the log")
	}
	if c.term > 0 {
		// After a restart the node has forgotten its promises. It therefore keeps the longest promise that it can have
		// made: to elect no other node within an election time-out after a message of the leader. The time-out may have
		// been longer then.
		c.heard = max(0, promised-c.cfg.ElectionTimeout)
	}
	c.committed, c.emitted, c.applied = c.base.index, c.base.index, c.base.index
	c.rebased()
	for i := c.committed; i < c.log.last(); i++ {
		c.pending += len(c.log.at(i + 1).Command)
	}
	c.ask = part.NewQuestions(c.rand.Uint64())
	c.trace(TraceInit, nil, "")
	c.peers = greeting.NewGate(greeting.Config{ID: c.cfg.ID, Retry: c.cfg.ElectionTimeout, Remedy: joinRemedy})
	c.introduceSelf()
	if c.group() != 0 {
		c.out.Emit(consensus.Upgraded{Version: greeting.Version})
	}
	if c.base.snapshot.Name != "" {
		c.loading = true
		c.out.Emit(consensus.Installed{Index: c.base.index, Snapshot: c.base.snapshot})
	}
	c.adoptNewest()
	c.peers.Restore(c.folder.memory)
	c.becomeFollower(c.term, "")
	if c.mayLead && len(c.conf.System().Nodes()) == 1 {
		c.electionDue = c.now // there is nobody to wait for
	}
}

// enter begins every input. It advances the time. A leader that a quorum may have left then steps down before it does
// anything else. A process that was paused, or whose disk hung, therefore does not act on outdated knowledge.
func (c *Core) enter(now time.Time) {
	if !c.booted {
		c.boot(now)
	}
	if at := now.Sub(c.origin); at > c.now {
		c.now = at
	}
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
	payload, tag := greeting.Unwrap(payload)
	m := &c.in
	if err := m.decode(payload); err != nil {
		return err
	}
	if c.log.last() == 0 {
		c.hearStranger(now, from, m)
	}
	if m.kind != kindAppend && (c.recovery != nil || c.founding()) {
		c.overhear(now, from, m)
	}
	if m.kind == kindStanding || !c.belongs(from, m) {
		return nil
	}
	if err := c.check(from, m); err != nil {
		return err
	}
	c.enter(now)
	defer c.checkInvariants()
	if !c.passes(from, tag, m) {
		return nil
	}
	c.converse(from, m)
	c.traceReceive(m, from)
	admitted := c.admit(from, m)
	c.traceNews()
	if !admitted {
		return nil
	}
	if m.modern && (m.kind == kindAppend || m.kind == kindSnapshot) && c.empty() {
		c.enroll(false)
	}
	c.dispatch(from, m, payload)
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

// overhear shows a message to the two steps that learn from other clusters too.
func (c *Core) overhear(now time.Time, from coterie.NodeID, m *message) {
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
		m.body = c.kept.own(c.now, m.body)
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
	switch {
	case c.lead != nil:
		c.tickLeader()
	case c.now >= c.electionDue:
		c.campaign()
	}
	c.tickReads()
}

// Propose appends a command to the log if this node leads.
func (c *Core) Propose(now time.Time, id uint64, command []byte) {
	c.enter(now)
	switch {
	case len(command) > c.maxCommand && consensus.CommandBytes(command) > c.maxCommand:
		c.reject(id, fmt.Errorf("%w: %d bytes, Config.MaxCommandBytes is %d", ErrTooLarge, consensus.CommandBytes(command), c.maxCommand))
	case c.outside():
		c.reject(id, ErrRemoved)
	case c.lead == nil:
		c.rouse()
		c.reject(id, c.notLeader())
	case c.lead.transfer.target != "":
		c.reject(id, &coterie.NotLeaderError{Leader: c.lead.transfer.target})
	case c.pending > 0 && c.pending+len(command) > c.cfg.MaxPendingBytes:
		c.reject(id, coterie.ErrOverloaded)
	default:
		c.metrics.Proposals++
		c.log.append(consensus.Entry{ID: id, Term: c.term, Command: command})
		c.pending += len(command)
		if !c.cfg.driven {
			c.out.Emit(consensus.Appended{ID: id, Index: c.log.last(), Term: c.term})
		}
	}
}

// Applied says how far the state machine is.
func (c *Core) Applied(now time.Time, index uint64) {
	c.enter(now)
	c.loading = c.loading && index < c.applied
	if index <= c.applied || index > c.emitted {
		return
	}
	c.applied = index
	c.unapplied.Applied(index)
	c.trim()
}

// Ready ends a batch. It encodes the messages of the batch once for all peers.
func (c *Core) Ready() coterie.Ready {
	if c.booted {
		if c.recovery != nil {
			c.proceedRecovery()
		}
		if c.lead != nil {
			c.replicate()
		}
		c.flushReply()
		c.flushAsked()
		if c.dirty {
			c.saveState()
		}
		c.emitCommitted()
		c.flushGate()
		if now := (consensus.Leader{ID: c.leader, Term: c.term}); now != c.lastLeader {
			c.lastLeader = now
			if now.ID != "" {
				c.attempts = 0
			}
			c.out.Emit(now)
		}
		c.wake()
	}
	ready := c.out.Take()
	if c.booted {
		c.peers.Seal(ready.Send)
	}
	c.traceReady(ready)
	return ready
}

// wake asks for the next Tick.
func (c *Core) wake() {
	at := c.electionDue
	if c.lead != nil {
		at = c.lead.due()
	}
	at = min(at, c.ask.Due)
	if r := c.recovery; r != nil {
		at = min(at, r.askAt, r.deadline)
	}
	if at != never {
		c.out.Wake(c.origin.Add(at))
	}
}

// emitCommitted gives out what is committed, as far as the application keeps up.
func (c *Core) emitCommitted() {
	if c.emitted == c.committed || c.witness && c.conf.index > c.committed {
		return // what makes a node a witness may yet be taken back
	}
	through, bytes := c.emitted, 0
	for through < c.committed {
		n := len(c.log.at(through + 1).Command)
		if c.unapplied.Full(bytes, n, c.cfg.MaxUnapplied) {
			break
		}
		through++
		bytes += n
	}
	if through == c.emitted {
		return
	}
	c.pending -= bytes
	if c.witness {
		c.emitted, c.applied = through, through
		c.unapplied.Clear()
		c.compactWitness()
		return
	}
	c.unapplied.Add(through, bytes)
	c.metrics.Committed += through - c.emitted
	for run := range c.log.runs(c.emitted, through) {
		c.out.Emit(consensus.Committed{Index: c.emitted + 1, Entries: run})
		c.emitted += uint64(len(run))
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
	c.arena.reserve(c.now, 64)
	begin := len(c.arena.piece)
	c.arena.piece = m.encode(c.peers.Envelope(c.arena.piece))
	return c.arena.piece[begin:len(c.arena.piece):len(c.arena.piece)]
}

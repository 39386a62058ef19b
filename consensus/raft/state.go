package raft

import (
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
)

// State is the state of a node in its term: follower, candidate or leader (§5.1).
type State uint8

// The states of a node. A PreCandidate checks whether it could win an election before it increments its term (thesis §9.6).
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

// state is the box "State" of figure 2, without the leader's share, which is the tracker. All parts read it. Only the methods of
// state, termState and logState change it. No term in the log exceeds the node's term.
type state struct {
	env
	termState
	logState

	mayLead bool // see findSelf
	witness bool // this node holds no data

	journal   journal
	directory *directory // the outer layer's share of each base record
}

func newState(cfg Config, f *directory) *state {
	s := &state{env: env{cfg: cfg.settings()}, directory: f}
	s.logState = logState{env: &s.env, base: base{members: cfg.bootstrap()}} // a record may replace the base
	s.rand.Seed(cfg.Seed, 0x72616674)
	return s
}

// findSelf finds the role of this node in its configuration. admitted is the result of questions.admitsAsLeader.
// See lacksCommands and campaign for the writes that a witness or a lost disk would lose.
func (s *state) findSelf(admitted bool) {
	s.witness = s.conf.isWitness(s.cfg.ID) || s.lacksCommands()
	s.mayLead = admitted && !s.witness && s.electable()
	s.cfg.facts.Witness.Store(s.witness)
}

// termState is a node's place in its term (§5.1). The term only grows, and each term has at most one vote.
type termState struct {
	term    uint64         // currentTerm
	vote    coterie.NodeID // votedFor
	unsaved bool           // the term or the vote is in no record yet
	role    State
	leader  coterie.NodeID // "" if no leader is known
}

// enterTerm begins a later term, in which the node has not voted.
func (t *termState) enterTerm(term uint64) {
	t.term = term
	t.vote = ""
	t.unsaved = true
}

// votedForOther reports whether the vote of this term is spent (§5.2).
//
// Suppose that a and c campaign in term 2, and each has its own vote. If b voted for both, the term would have two leaders.
func (t *termState) votedForOther(candidate coterie.NodeID) bool {
	return t.vote != "" && t.vote != candidate
}

// voteFor spends the vote of this term, unless it is spent already. See votedForOther for the two leaders.
func (t *termState) voteFor(candidate coterie.NodeID) {
	if t.vote == "" {
		t.vote = candidate
		t.unsaved = true
	}
}

func (t *termState) setRole(role State, leader coterie.NodeID) {
	t.role = role
	t.leader = leader
}

// restoreTerm takes the term and the vote from a record.
func (t *termState) restoreTerm(term uint64, vote coterie.NodeID) {
	t.term = term
	t.vote = vote
}

func (t *termState) markSaved() { t.unsaved = false }

func (t *termState) notLeader() error { return &coterie.NotLeaderError{Leader: t.leader} }

// instant is a point of the node's monotonic clock, counted from its first Tick.
type instant = part.Instant

const (
	never = part.Never
	long  = part.Long
)

// env is the surroundings of all parts of a node: the settings, the time, the random numbers and the effects of the current batch.
type env struct {
	cfg     settings
	rand    rand.PCG
	out     coterie.Outbox
	clock   nodeClock
	now     instant // never decreases
	metrics Counters
}

// unique is the source of the numbers that no other incarnation may repeat.
func (e *env) unique() rand.Source { return greeting.Salted(&e.rand, e.cfg.salt) }

// nodeClock converts between the caller's time and instants.
type nodeClock struct {
	started bool      // the Core has had its first input
	origin  time.Time // the time of the first input, which is instant 0
}

func (c *nodeClock) instant(t time.Time) instant { return t.Sub(c.origin) }
func (c *nodeClock) time(at instant) time.Time   { return c.origin.Add(at) }

func (e *env) startClock(origin time.Time) { e.clock = nodeClock{started: true, origin: origin} }

// advanceClock never goes back. Otherwise a lease that has ended would hold again, and give stale reads. See quorumContact.leased.
func (e *env) advanceClock(now time.Time) { e.now = max(e.now, e.clock.instant(now)) }

// reject answers a proposal or a read with an error.
func (e *env) reject(id uint64, err error) {
	e.metrics.Rejected++
	e.out.Emit(consensus.Rejected{ID: id, Err: err})
}

// finish answers a call of the operator. Id 0 stands for a procedure that the node has begun by itself.
func (e *env) finish(id uint64, err error) {
	if id != 0 {
		e.out.Emit(Done{ID: id, Err: err})
	}
}

// locate tells the application the addresses of the members.
func (e *env) locate(m Membership) { e.out.Emit(Introduced{Members: m.clone()}) }

// applyQueue follows the entries on their way from the log to the state machine, and counts their bytes for the limits of the
// Config. applied is at most emitted, and emitted is at most the commit index.
type applyQueue struct {
	emitted   uint64       // the last entry that the application has got, by Committed or Installed
	applied   uint64       // lastApplied of figure 2
	loading   bool         // the state machine has not restored the snapshot of the last Installed yet
	pending   int          // the bytes of the commands after emitted
	unapplied part.Backlog // the bytes of the commands after applied, through emitted
	lag       part.Lag     // how long applied trails the commit index
}

// restart begins after the snapshot that ends at index.
func (q *applyQueue) restart(log *entryLog, index uint64) {
	q.emitted = index
	q.applied = index
	q.pending = 0
	q.unapplied.Clear()
	for i := index; i < log.last(); i++ {
		q.pending += len(log.at(i + 1).Command)
	}
}

func (q *applyQueue) add(bytes int)    { q.pending += bytes }
func (q *applyQueue) remove(bytes int) { q.pending -= bytes }
func (q *applyQueue) beginLoading()    { q.loading = true }

// full reports whether a command would exceed the limit of the pending bytes. An empty queue takes any command.
func (q *applyQueue) full(bytes, limit int) bool { return q.pending > 0 && q.pending+bytes > limit }

// next returns the last committed entry that may be emitted within the limit of the unapplied bytes, and the bytes up to it.
//
// Suppose that a applied entry 7 before its commit. The next leader could replace the entry, and the states would differ.
func (q *applyQueue) next(log *entryLog, committed uint64, limit int) (through uint64, bytes int) {
	for through = q.emitted; through < committed; through++ {
		n := len(log.at(through + 1).Command)
		if q.unapplied.Full(bytes, n, limit) {
			break
		}
		bytes += n
	}
	return through, bytes
}

// emit notes that the application gets the entries that next has returned.
func (q *applyQueue) emit(through uint64, bytes int) {
	q.emitted = through
	q.pending -= bytes
	q.unapplied.Add(through, bytes)
}

// skip counts the entries that next has returned as applied. A witness has no state machine.
func (q *applyQueue) skip(through uint64, bytes int) {
	q.emitted = through
	q.applied = through
	q.pending -= bytes
	q.unapplied.Clear()
}

// advance takes the index of the state machine, and reports whether applied has grown.
func (q *applyQueue) advance(index uint64) bool {
	q.loading = q.loading && index < q.applied
	// A late report may be from before a received snapshot. Beyond emitted, trim could cut entries whose writes the state lacks.
	if index <= q.applied || index > q.emitted {
		return false
	}
	q.applied = index
	q.unapplied.Applied(index)
	return true
}

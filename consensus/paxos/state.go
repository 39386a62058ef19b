package paxos

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// instant is a point of the node's monotonic clock, counted from its first Tick.
type instant = part.Instant

const (
	never = part.Never
	long  = part.Long
)

// env is the surroundings of all parts of a node: the settings, the time, the random numbers and the effects of the present batch.
type env struct {
	cfg     Config
	rand    rand.PCG
	out     coterie.Outbox
	metrics Counters

	started bool      // the state from the journal is restored
	origin  time.Time // the time of the first Tick
	now     instant   // never decreases
}

func (e *env) booted() bool { return e.started }

func (e *env) start(origin time.Time) {
	e.started = true
	e.origin = origin
}

// advanceClock never goes back. An earlier time would revive a lease that has ended, and allow a stale read.
func (e *env) advanceClock(now time.Time) { e.now = max(e.now, now.Sub(e.origin)) }

func (e *env) reject(id uint64, err error) {
	e.metrics.Rejected++
	e.out.Emit(consensus.Rejected{ID: id, Err: err})
}

// state is the data that all parts of a node read. Only the methods of state and of its fields change it.
// The promised ballot never decreases, and no slot is accepted in a higher ballot (P1a).
type state struct {
	logState
	role

	promised     Ballot
	highestRound uint64 // the highest round of a ballot that this node has seen
	records      records
	timer        electionTimer
	net          messenger
	outer        outerLayer
}

func newState(cfg Config, first *configuration, outer outerLayer) *state {
	// A Core must not reach the objects of its host, nor a map that the caller may change.
	cfg.StateMachine = nil
	cfg.Transport = nil
	cfg.Journal = nil
	cfg.Snapshots = nil
	cfg.Voters = nil
	cfg.TLS = nil
	cfg.Log = nil
	cfg.Driver = consensus.Config{}
	s := &state{logState: logState{env: env{cfg: cfg}, confs: configurations{first}}, timer: newElectionTimer(cfg.ElectionTimeout), outer: outer}
	s.net = messenger{state: s, fit: math.MaxInt}
	s.rand.Seed(cfg.Seed, 0x7061786f73)
	return s
}

// promise raises the promised ballot. The batch saves the promise before any answer leaves.
//
// Suppose that b promises ballot 2 to c, restarts without that promise, and accepts x from a in ballot 1. Then a and b have
// chosen x. But c has heard of no value, and gets y chosen.
func (s *state) promise(ballot Ballot) {
	s.promised = ballot
	s.records.promiseChanged()
	s.timer.notePromise(s.cfg.driven)
}

// seeRound keeps the next ballot of this node above another ballot.
// Otherwise prepare could lower this node's promise (see promisedHigher), or use a ballot again with other values.
func (s *state) seeRound(b Ballot) { s.highestRound = max(s.highestRound, b.Round) }

// nextBallot returns a ballot of this node above all that it has seen.
func (s *state) nextBallot() Ballot { return Ballot{s.highestRound + 1, s.cfg.ID} }

// promiseNextBallot uses up the next ballot.
func (s *state) promiseNextBallot() {
	s.promise(s.nextBallot())
	s.highestRound++
}

// role is a node's part in the present ballot. A node with a leadership has a candidacy too, and names itself as the leader.
type role struct {
	candidacy *candidacy     // this node's present ballot; nil unless the node is a candidate or the leader
	lead      *leadership    // nil unless the node is the leader
	leader    coterie.NodeID // "" if no leader is known
	polls     uint64         // the time-outs since this node last had a leader that could commit
}

func (r *role) setFollower(leader coterie.NodeID) { *r = role{leader: leader, polls: r.polls} }

func (r *role) setCandidate(b *candidacy) { r.candidacy = b }

func (r *role) setLeader(l *leadership) {
	r.lead = l
	r.leader = r.candidacy.ballot.Node
}

func (r *role) countPoll() { r.polls++ }

func (r *role) noteWorkingLeader() { r.polls = 0 }

// hasProposed reports whether this node leads, and has passed the slot in its ballot.
// Phase 1 ignores the reports of such a slot. For any other slot that could hide a chosen value, see candidacy.takePart.
func (r *role) hasProposed(slot uint64) bool { return r.lead != nil && slot < r.lead.next }

func (r *role) notLeader() error { return &coterie.NotLeaderError{Leader: r.leader} }

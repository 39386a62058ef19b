package paxos

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/quorum"
)

// instant is a point of the node's monotonic clock, counted from its first Tick.
type instant = part.Instant

const (
	never = part.Never
	long  = part.Long
)

// env is the surroundings of all parts of a node: the settings, the time, the random numbers and the effects of the current batch.
type env struct {
	cfg     Config
	alone   bool // see Config.alone
	owner   consensus.Owner
	facts   *replica.Facts // shared with the owner
	rand    rand.PCG
	out     coterie.Outbox
	metrics Counters

	started bool      // the state from the journal is restored
	origin  time.Time // the time of the first Tick
	now     instant   // never decreases
}

// unique is the source of the numbers that no other incarnation may repeat.
func (e *env) unique() rand.Source { return greeting.Salted(&e.rand, e.cfg.salt) }

func (e *env) booted() bool { return e.started }

func (e *env) start(origin time.Time) {
	e.started = true
	e.origin = origin
}

// advanceClock never goes back. An earlier time would revive a lease that has ended, and allow a stale read.
func (e *env) advanceClock(now time.Time) { e.now = max(e.now, now.Sub(e.origin)) }

func (e *env) time() time.Time { return e.origin.Add(e.now) }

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
	cfg.revalidated = replica.MayHaveChanged(cfg.StateMachine)
	alone := cfg.alone()
	// A Core must not reach the objects of its host, nor a map that the caller may change.
	cfg.StateMachine = nil
	cfg.Transport = nil
	cfg.Journal = nil
	cfg.Snapshots = nil
	cfg.Voters = nil
	cfg.TLS = nil
	cfg.Log = nil
	cfg.Driver = consensus.Config{}
	facts := &replica.Facts{Bootstraps: true, HandoverTimeout: cfg.ElectionTimeout / 4}
	s := &state{logState: logState{env: env{cfg: cfg, alone: alone, facts: facts}, confs: configurations{first}}, outer: outer}
	s.timer = newElectionTimer(cfg.ElectionTimeout)
	s.net = messenger{state: s, fit: math.MaxInt}
	s.rand.Seed(cfg.Seed, 0x7061786f73)
	return s
}

// promise raises the promised ballot. The batch saves the promise before any response leaves.
//
// Suppose that b promises ballot 2 to c, restarts without that promise, and accepts x from a in ballot 1. Then a and b have
// chosen x. But c has heard of no value, and gets y chosen.
func (s *state) promise(ballot Ballot) {
	s.promised = ballot
	s.records.promiseChanged()
	s.timer.notePromise()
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

// role is a node's part in the current ballot. A node with a leadership has a candidacy too, and names itself as the leader.
type role struct {
	candidacy *candidacy     // this node's current ballot; nil unless the node is a candidate or the leader
	lead      *leadership    // nil unless the node is the leader
	leader    coterie.NodeID // "" if no leader is known
	polls     uint64         // the timeouts since this node last had a leader that could commit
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

// electionTimer says when this node begins a ballot, and for how long it owes its leader to take part in no other ballot.
// After a message of the leader, the timer fires no sooner than Config.ElectionTimeout, unless dropPromise is called.
type electionTimer struct {
	least     time.Duration // Config.ElectionTimeout
	previous  time.Duration // Config.ElectionTimeout of the previous incarnation
	excused   bool          // see excuse
	timeout   time.Duration // random, between least and twice as much
	due       instant       // when to begin a ballot; never while this node leads
	heard     instant       // when the last message of the leader came
	contact   instant       // the last contact with a leader, or as a leader with a quorum; only for LastContact; 0 is none
	since     instant       // when the first message of the leader came
	reported  uint64        // the highest first slot of a Prepare of the promised ballot
	fruitless int           // the ballots that this node has promised since it last had a leader

	turn turn // this node's place in the election after its last leader
}

func newElectionTimer(least time.Duration) electionTimer {
	return electionTimer{least: least, due: never, heard: long}
}

// randomize chooses a new random timeout, and restarts the timer.
// The node calls it whenever its leader may have changed.
func (t *electionTimer) randomize(now instant, source *rand.PCG) {
	t.since = now
	t.timeout = t.least + time.Duration(source.Uint64()%uint64(t.least))
	t.restart(now)
}

// restart doubles the timeout from the fourth fruitless ballot on. A promise with a long value may travel in fragments, and take
// longer than a timeout. It would always arrive for a ballot that is over.
func (t *electionTimer) restart(now instant) {
	const freeBallots, doublings = 3, 5
	t.due = now + t.timeout<<min(max(t.fruitless-freeBallots, 0), doublings)
}

func (t *electionTimer) stop() {
	t.due = never
	t.fruitless = 0
	t.turn = turn{}
}

func (t *electionTimer) fireAt(at instant) { t.due = at }

// notePromise notes that this node has promised another ballot.
func (t *electionTimer) notePromise() {
	t.reported = 0
	t.fruitless++
}

// assumeLeaderAtStart keeps the lease that the previous incarnation may have granted.
//
// Suppose that the lease of a rests on b, and b restarts. If b promised c at once, c could commit a write that the reads of a miss.
func (t *electionTimer) assumeLeaderAtStart() { t.heard = 0 }

func (t *electionTimer) setPreviousTimeout(timeout time.Duration) { t.previous = timeout }

// hearLeader notes a message of the leader.
func (t *electionTimer) hearLeader(now instant) {
	t.heard = now
	t.noteContact(now)
	t.fruitless = 0
	t.turn = turn{}
	t.restart(now)
}

func (t *electionTimer) noteContact(at instant) { t.contact = max(t.contact, at) }

// hearPrepare restarts the timer if a candidate asks for a later part of the promise. No other ballot must end a phase 1
// that makes progress.
func (t *electionTimer) hearPrepare(now instant, first uint64) {
	if first > t.reported {
		t.reported = first
		t.restart(now)
	}
}

// leaderLasts reports whether the leader has stayed longer than it can without a phase 2 quorum.
// A recovery beside such a leader would begin a second cluster, see state.led.
func (t *electionTimer) leaderLasts() bool { return t.heard-t.since > t.least*3/2 }

// leaderIsRecent reports whether the leader's lease may still rest on this node.
//
// Suppose that b grants a lease, and restarts with a shorter timeout. If b promised c after that timeout, c could commit a write
// that the leader's reads miss. See also acceptor.owesLease.
func (t *electionTimer) leaderIsRecent(now instant) bool { return now < t.heard+t.promiseTime(now) }

// promiseTime returns how long a promise to the leader lasts. After a restart the leader may not know yet that the timeout is shorter.
// If the promise ended before the lease, the leader's reads could be stale; see leaderIsRecent.
func (t *electionTimer) promiseTime(now instant) time.Duration {
	if now < 2*t.previous {
		return max(t.least, t.previous)
	}
	return t.least
}

// boundByLongerTimeout reports whether a promise outlasts the current timeout. It binds a candidate too.
//
// Suppose that b gives a a lease of 10 s, and restarts with a timeout of 1 s. With the promise of c, b would commit a write that
// the reads of a miss.
func (t *electionTimer) boundByLongerTimeout(now instant) bool {
	return t.bindingTime(now) > t.least && t.leaderIsRecent(now)
}

// bindingTime is promiseTime for this node's own campaigns, and for its next incarnation.
func (t *electionTimer) bindingTime(now instant) time.Duration {
	if t.excused {
		return t.least
	}
	return t.promiseTime(now)
}

// excuse notes that the leader knows the shorter timeout, which cuts its lease.
func (t *electionTimer) excuse() { t.excused = true }

// Member is a node of a configuration.
type Member struct {
	ID      coterie.NodeID
	Address string // the node's address; empty if the transport knows it
}

func compareMembers(a, b Member) int { return strings.Compare(string(a.ID), string(b.ID)) }

// configuration is the set of members that decides on the slots from one on, until the next configuration.
type configuration struct {
	from    uint64
	members []Member // sorted
	quorums quorum.ReadWrite
	accepts quorum.System // the quorums of phase 2
	wins    quorum.Set    // the last set that was found to be a phase 2 quorum; most votes are alike
	sum     uint64        // see print; 0 until it is needed
}

func newConfiguration(from uint64, members []Member, quorums func([]coterie.NodeID) (quorum.ReadWrite, error)) (*configuration, error) {
	c := &configuration{from: from, members: members}
	if len(members) == 0 {
		return c, nil // a node that joins has no members yet
	}
	ids := make([]coterie.NodeID, len(members))
	for i, m := range members {
		if m.ID == "" {
			return nil, errors.New("a member's ID is empty")
		}
		// Config.Quorums may depend on the order. Nodes with different orders could count quorums that do not meet.
		if i > 0 && members[i-1].ID >= m.ID {
			return nil, fmt.Errorf("members %q and %q are not in order", members[i-1].ID, m.ID)
		}
		ids[i] = m.ID
	}
	var err error
	if c.quorums, err = quorums(ids); err != nil {
		return nil, err
	}
	if len(c.quorums.Nodes()) == 0 {
		return nil, errors.New("there is no quorum")
	}
	for _, id := range c.quorums.Nodes() {
		if !slices.Contains(ids, id) {
			return nil, fmt.Errorf("node %q is in the quorum system, but is not a member", id)
		}
	}
	c.accepts = c.quorums.Write()
	return c, nil
}

func (c *configuration) has(id coterie.NodeID) bool {
	return slices.ContainsFunc(c.members, func(m Member) bool { return m.ID == id })
}

// address returns the address of a member, or "".
func (c *configuration) address(id coterie.NodeID) string {
	if i, ok := slices.BinarySearchFunc(c.members, Member{ID: id}, compareMembers); ok {
		return c.members[i].Address
	}
	return ""
}

// chooses reports whether the votes are a phase 2 quorum.
//
// Suppose that a applies x by its own vote alone. Then b and c complete phase 1 without hearing of x, and choose y.
func (c *configuration) chooses(votes quorum.Set) bool {
	if votes == c.wins && votes != 0 {
		return true
	}
	if !c.accepts.IsQuorum(votes) {
		return false
	}
	c.wins = votes
	return true
}

func isQuorum(system quorum.System, ids []coterie.NodeID) bool {
	return system.IsQuorum(system.Set(ids...))
}

// The encoding of members is their count, then ID and address of each. It is the value of a configuration's slot.
func appendMembers(b []byte, members []Member) []byte {
	b = wire.AppendUvarint(b, uint64(len(members)))
	for _, m := range members {
		b = wire.AppendString(wire.AppendString(b, m.ID), m.Address)
	}
	return b
}

func readMembers(r *wire.Reader) []Member {
	members := make([]Member, r.Count(2))
	for i := range members {
		members[i] = Member{coterie.NodeID(r.String()), r.String()}
		if i > 0 && members[i-1].ID >= members[i].ID {
			r.Fail("members are not in order")
		}
	}
	return members
}

// configurations lists the configurations since the base, oldest first. The list is never empty.
type configurations []*configuration

func (cs configurations) newest() *configuration { return cs[len(cs)-1] }

// since returns the configurations that decide on a slot and on all later slots. The slot must be after the base.
// Under another configuration, two quorums of a slot need not meet; see leadership.countVotes.
func (cs configurations) since(slot uint64) configurations {
	i := len(cs) - 1
	for i > 0 && cs[i].from > slot {
		i--
	}
	return cs[i:]
}

package paxos

import (
	"math/rand/v2"
	"time"
)

// electionTimer says when this node begins a ballot, and for how long it owes its leader to take part in no other ballot.
// After a message of the leader, the timer fires no sooner than Config.ElectionTimeout.
type electionTimer struct {
	least     time.Duration // Config.ElectionTimeout
	former    time.Duration // Config.ElectionTimeout of the former incarnation
	excused   bool          // see excuse
	timeout   time.Duration // random, between least and twice as much
	due       instant       // when to begin a ballot; never while this node leads
	heard     instant       // when the last message of the leader came
	contact   instant       // the last contact with a leader, or as a leader with a quorum; only for LastContact; 0 is none
	since     instant       // when the first message of the leader came
	reported  uint64        // the highest first slot of a Prepare of the promised ballot
	fruitless int           // the ballots that a Node has promised since it last had a leader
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

// restart doubles the time-out from the fourth fruitless ballot on. A promise with a long value may travel in fragments, and take
// longer than a time-out. It would always arrive for a ballot that is over.
func (t *electionTimer) restart(now instant) {
	const freeBallots, doublings = 3, 5
	t.due = now + t.timeout<<min(max(t.fruitless-freeBallots, 0), doublings)
}

func (t *electionTimer) stop() {
	t.due = never
	t.fruitless = 0
}

func (t *electionTimer) fireAt(at instant) { t.due = at }

// notePromise notes that this node has promised another ballot. Only a Node backs off.
func (t *electionTimer) notePromise(backsOff bool) {
	t.reported = 0
	if backsOff {
		t.fruitless++
	}
}

// assumeLeaderAtStart keeps the lease that the former incarnation may have granted.
//
// Suppose that the lease of a rests on b, and b restarts. If b promised c at once, c could commit a write that the reads of a miss.
func (t *electionTimer) assumeLeaderAtStart() { t.heard = 0 }

func (t *electionTimer) setFormerTimeout(timeout time.Duration) { t.former = timeout }

// hearLeader notes a message of the leader.
func (t *electionTimer) hearLeader(now instant) {
	t.heard = now
	t.noteContact(now)
	t.fruitless = 0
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
// Suppose that b grants a lease, and restarts with a shorter time-out. If b promised c after that time-out, c could commit a write
// that the leader's reads miss. See also acceptor.owesLease.
func (t *electionTimer) leaderIsRecent(now instant) bool { return now < t.heard+t.promiseTime(now) }

// promiseTime returns how long a promise to the leader lasts. After a restart the leader may not know yet that the time-out is shorter.
// If the promise ended before the lease, the leader's reads could be stale; see leaderIsRecent.
func (t *electionTimer) promiseTime(now instant) time.Duration {
	if now < 2*t.former {
		return max(t.least, t.former)
	}
	return t.least
}

// boundByLongerTimeout reports whether a promise outlasts the present time-out. It binds a candidate too.
//
// Suppose that b gives a a lease of 10 s, and restarts with a time-out of 1 s. With the promise of c, b would commit a write that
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

// excuse notes that the leader knows the shorter time-out, which cuts its lease.
func (t *electionTimer) excuse() { t.excused = true }

package paxos

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/quorum"
)

// campaign begins a ballot by a poll whether the members would promise. A node that could not win thus spends no ballot,
// and disturbs no leader.
func (s *server) campaign() {
	s.becomeFollower("")
	// The snapshot of the recovery would replace the values of this ballot, see recovery.frozen.
	if s.state.outer.frozen() {
		return
	}
	// A candidate counts its own promise, which may hide a chosen value after a lost disk; see identity.abstains and castsNoVote.
	if !s.state.member() || s.state.outer.abstains() {
		s.fetcher.inquire(s.book.contacts)
		s.state.outer.timedOut(false)
		return
	}
	if len(s.state.memberIDs()) > 1 && s.state.timer.boundByLongerTimeout(s.state.now) {
		s.state.out.Emit(part.FormerPromise())
		return
	}
	if members := len(s.state.memberIDs()); members > 1 && s.state.delivery.lag.Long(s.state.now) && !s.state.timer.turn.passed {
		s.state.timer.passTurn(s.state.now, members)
		return
	}
	s.state.metrics.Polls++
	s.state.outer.timedOut(true)
	s.state.seeRound(s.state.promised)
	s.state.setCandidate(newPoll(s.state))
	s.state.net.toMembers(&message{kind: kindPrepare, poll: true, ballot: s.state.candidacy.ballot, first: s.state.chosen + 1, chosen: s.state.chosen})
	// The response promises nothing, so that the node may count its own without a save.
	s.handlePollResponse(s.state.cfg.ID, true)
}

func (s *server) handlePollResponse(from coterie.NodeID, willing bool) {
	outcome := s.state.candidacy.countWilling(from, willing)
	if outcome == quorum.Won {
		s.prepare()
	}
}

// prepare is phase 1a, for all slots that this node does not know to be chosen: "A newly chosen leader executes phase 1
// for infinitely many instances" (Lamport 2001, §3). The ballot is promised by this node, durably, before anybody hears
// of it, so that it is never used again.
func (s *server) prepare() {
	s.becomeFollower("")
	s.state.promiseNextBallot()
	s.state.setCandidate(newPhase1(s.state))
	s.state.metrics.Ballots++
	s.state.net.toMembers(&message{kind: kindPrepare, ballot: s.state.promised, first: s.state.candidacy.from, chosen: s.state.chosen})
	// The node counts its own promise like any other, when it is durable. Its own accepted values are in its log.
	s.state.net.send(s.state.cfg.ID, &message{kind: kindPromise, ballot: s.state.promised, willing: true, first: s.state.candidacy.from})
}

// handlePromise counts a promise, or a response to a poll.
func (s *server) handlePromise(from coterie.NodeID, m *message) {
	if from != s.state.cfg.ID {
		s.fetcher.noteChosen(from, m.chosen)
	}
	switch {
	case s.state.lead != nil && m.poll && s.state.lead.ballot == m.ballot:
		s.state.lead.handleNominee(from, m)
	case s.state.candidacy == nil || !s.state.candidacy.answeredBy(m):
	// The ballot is over.
	// A response to a poll reports no values. As a promise it would hide a chosen value.
	case m.poll:
		s.handlePollResponse(from, m.willing)
	default:
		s.countPromise(from, m)
	}
}

// countPromise takes a part of a promise. Promises still come while this node leads, for the next configuration.
func (s *server) countPromise(from coterie.NodeID, m *message) {
	p := s.state.candidacy.promiseOf(from)
	if !p.continuedBy(m) {
		return
	}
	if m.omitsCompacted() {
		// A leader that has passed these slots asks again, for the rest. Any other node must catch up first.
		if !s.state.hasProposed(m.start) {
			s.becomeFollower("")
		}
		return
	}
	s.state.candidacy.takePart(p, m)
	if p.done && s.state.lead == nil && s.state.candidacy.phase1Done(s.state.configAt(s.state.chosen+1)) {
		s.becomeLeader()
	}
}

// omitsCompacted reports whether the sender has released slots that it was asked to report.
//
// Suppose that b and c choose x in slot 5, and b compacts its log. Its promise to a then reports no value.
// If a counted that promise, it would propose another value in slot 5.
func (m *message) omitsCompacted() bool { return m.start >= m.first }

// handleRejected ends this node's ballot if a higher one was promised.
func (s *server) handleRejected(from coterie.NodeID, m *message) {
	s.fetcher.noteChosen(from, m.chosen)
	if s.state.candidacy != nil && !s.state.candidacy.poll && s.state.candidacy.ballot.Less(m.ballot) {
		s.becomeFollower("")
	}
}

// candidacy is a ballot of this node. It begins as a poll whether the members would promise, and becomes phase 1 for all
// slots from one on. While the node leads, it holds the results of phase 1.
// An acceptor counts once, and only after all parts of its promise have come.
type candidacy struct {
	state *state
	reports
	ballot   Ballot
	poll     bool
	tally    quorum.Tally // the responses to the poll
	from     uint64       // the first slot of phase 1
	promises []promise

	retry instant       // when to ask the silent acceptors again
	pause time.Duration // the time from asked to retry; at least two round trips once a round trip is measured
	asked instant       // when the last question left
}

// promise is the progress of an acceptor's response to phase 1. A long response comes in parts.
type promise struct {
	id   coterie.NodeID
	next uint64 // the slot with which the next part begins
	done bool
}

// newPoll returns a poll for the next ballot of this node.
func newPoll(st *state) *candidacy {
	electors := st.configAt(st.chosen + 1).quorums.Read()
	return &candidacy{state: st, ballot: st.nextBallot(), poll: true, tally: quorum.NewTally(electors, 1), retry: never}
}

// newPhase1 returns phase 1 of the ballot that this node has just promised to itself.
func newPhase1(st *state) *candidacy {
	c := &candidacy{state: st, ballot: st.promised, from: st.chosen + 1}
	c.retryAfter(st.cfg.HeartbeatInterval)
	return c
}

func (c *candidacy) promiseOf(id coterie.NodeID) *promise {
	for i := range c.promises {
		if c.promises[i].id == id {
			return &c.promises[i]
		}
	}
	c.promises = append(c.promises, promise{id: id, next: c.from})
	return &c.promises[len(c.promises)-1]
}

// askAddedAgain discards the promises of the nodes that a chosen configuration adds, also those in flight.
// No earlier Prepare has named the configuration's first slot, so continuedBy rejects their responses.
//
// Suppose that b promises ballot 9 to c, and is removed, wiped and added again. Its new disk helps to choose x in ballot 8.
// If c still counted the promise, it could complete phase 1 without hearing of x.
func (c *candidacy) askAddedAgain(next *configuration) {
	members := c.state.memberIDs()
	for _, m := range next.members {
		if m.ID != c.state.cfg.ID && !slices.Contains(members, m.ID) {
			*c.promiseOf(m.ID) = promise{id: m.ID, next: next.from}
		}
	}
}

// answeredBy reports whether a Promise answers the current question.
//
// Suppose that b promises ballot 1 to a, and the message is delayed. Then b and c choose x in ballot 2. If a counted the old
// promise for its ballot 3, it would hear nothing of x, and propose another value.
func (c *candidacy) answeredBy(m *message) bool { return c.ballot == m.ballot && c.poll == m.poll }

// countWilling counts a response to the poll.
func (c *candidacy) countWilling(from coterie.NodeID, willing bool) quorum.Outcome {
	return c.tally.Add(from, willing)
}

// continuedBy reports whether a message is the next part of a promise.
//
// Suppose that a part which reports x in slot 3 is lost. If a later part completed the promise, slot 3 would seem free.
func (p *promise) continuedBy(m *message) bool { return !p.done && m.first == p.next }

// takePart takes the next part of a promise, and asks for the rest.
func (c *candidacy) takePart(p *promise, m *message) {
	for i := range m.entries {
		// Only a chosen or proposed slot needs no report. Any other slot would seem free, and could get a second chosen value.
		if n := m.first + uint64(i); n > c.state.chosen && !c.state.hasProposed(n) {
			c.keep(n, m.value(i))
		}
	}
	// A long promise takes many round trips, and may take longer than a timeout.
	c.retryAfter(max(c.state.cfg.HeartbeatInterval, 2*(c.state.now-c.asked)))
	if c.state.lead == nil {
		c.state.timer.restart(c.state.now)
	}
	// A further part may report a chosen value, whose slot would seem free if the promise counted now.
	if m.next == 0 {
		p.done = true
		return
	}
	p.next = m.next
	c.ask(p)
}

func (c *candidacy) ask(p *promise) {
	c.state.net.send(p.id, &message{kind: kindPrepare, ballot: c.ballot, first: p.next, chosen: c.state.chosen})
}

func (c *candidacy) retryAfter(pause time.Duration) {
	c.pause = pause
	c.asked = c.state.now
	c.retry = c.state.now + pause
}

// repeatPrepare repeats Prepare to the acceptors that have not answered.
func (c *candidacy) repeatPrepare() {
	if c.state.now < c.retry {
		return
	}
	c.retryAfter(min(2*c.pause, c.state.cfg.ElectionTimeout/2))
	for _, id := range c.state.memberIDs() {
		p := c.promiseOf(id)
		if !p.done && id != c.state.cfg.ID {
			// Slots that are chosen or proposed by now need no phase 1. Their values may even be gone there.
			p.next = max(p.next, c.state.chosen+1)
			// The question must not skip an open slot, whose chosen value the promise would then hide.
			if c.state.lead != nil {
				p.next = max(p.next, c.state.lead.next)
			}
			c.ask(p)
		}
	}
}

// phase1Done reports whether a phase 1 quorum of a configuration has promised this node's ballot.
//
// Suppose that d, e and f replace a, b and c, and that d and e choose x. The promises of a and b say nothing of x.
// So each configuration needs a quorum of its own.
func (c *candidacy) phase1Done(conf *configuration) bool {
	if len(conf.members) == 0 {
		return false
	}
	read := conf.quorums.Read()
	var promised quorum.Set
	for i := range c.promises {
		// The missing part of a promise may report a chosen value, whose slot would seem free.
		if p := &c.promises[i]; p.done {
			promised |= read.Set(p.id)
		}
	}
	return read.IsQuorum(promised)
}

// reports holds the values that the acceptors have reported. No other reported value of a slot outranks the kept value.
// The zero value is empty.
type reports struct {
	values map[uint64]value // by slot
	last   uint64           // the last slot of which a value was reported
}

// outranks reports whether a proposer must prefer this value of a slot to another value (P2c).
//
// Suppose that only a accepts x in ballot 1, and that b and c choose y in ballot 2. Ballot 3 hears of both values from a and b.
// If it proposed x, the slot would get a second chosen value.
func (v meta) outranks(other meta) bool {
	switch {
	case v.state == empty, other.state == chosen:
		return false
	case v.state == chosen, other.state == empty:
		return true
	}
	return other.ballot.Less(v.ballot)
}

func (r *reports) keep(slot uint64, v value) {
	if !v.outranks(r.values[slot].meta) {
		return
	}
	if r.values == nil {
		r.values = map[uint64]value{}
	}
	r.values[slot] = v
	// If last went back, fill would give a new command to a slot whose reported value may be chosen.
	r.last = max(r.last, slot)
}

func (r *reports) release(slot uint64) { delete(r.values, slot) }

// valueFor returns the value that a ballot must propose in a slot. The log stands for this node's own report.
// A slot without any value is free, and gets a no-op (Lamport 2001, §3).
func (r *reports) valueFor(slot uint64, log *slotLog, ballot Ballot) value {
	var v value
	// Suppose that a and b have chosen x, and a completes phase 1 with c. Only the own log tells a of x.
	if s, e := log.get(slot); s != nil && s.state != empty {
		v = value{meta{s.state, log.ballot(s.ballot), log.ballot(s.origin)}, *e}
	}
	if reported := r.values[slot]; reported.outranks(v.meta) {
		v = reported
	}
	// Any reported value may be chosen already, so a no-op must not replace it.
	if v.state == empty {
		return noop(ballot)
	}
	return v
}

// noop is the value of a slot without a command.
func noop(b Ballot) value {
	return value{meta{accepted, b, b}, consensus.Entry{Term: b.Round, Internal: true}}
}

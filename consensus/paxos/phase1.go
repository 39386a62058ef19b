package paxos

import (
	"github.com/coterie-go/coterie"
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
		if s.state.cfg.driven {
			s.state.out.Emit(part.FormerPromise())
		}
		return
	}
	s.state.metrics.Polls++
	s.state.outer.timedOut(true)
	s.state.seeRound(s.state.promised)
	s.state.setCandidate(newPoll(s.state))
	s.state.net.toMembers(&message{kind: kindPrepare, poll: true, ballot: s.state.candidacy.ballot, first: s.state.chosen + 1, chosen: s.state.chosen})
	// The answer promises nothing, so that the node may count its own without a save.
	s.handlePollAnswer(s.state.cfg.ID, true)
}

func (s *server) handlePollAnswer(from coterie.NodeID, willing bool) {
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

// handlePromise counts a promise, or an answer to a poll.
func (s *server) handlePromise(from coterie.NodeID, m *message) {
	if from != s.state.cfg.ID {
		s.fetcher.noteChosen(from, m.chosen)
	}
	switch {
	case s.state.lead != nil && m.poll && s.state.lead.ballot == m.ballot:
		s.state.lead.handleNominee(from, m)
	case s.state.candidacy == nil || !s.state.candidacy.answeredBy(m):
	// The ballot is over.
	// An answer to a poll reports no values. As a promise it would hide a chosen value.
	case m.poll:
		s.handlePollAnswer(from, m.willing)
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

// handleRefused ends this node's ballot if a higher one was promised.
func (s *server) handleRefused(from coterie.NodeID, m *message) {
	s.fetcher.noteChosen(from, m.chosen)
	if s.state.candidacy != nil && !s.state.candidacy.poll && s.state.candidacy.ballot.Less(m.ballot) {
		s.becomeFollower("")
	}
}

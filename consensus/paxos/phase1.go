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
	if s.outer.frozen() {
		return
	}
	// A candidate counts its own promise, which may hide a chosen value after a lost disk; see identity.abstains and castsNoVote.
	if !s.member() || s.outer.abstains() {
		s.fetcher.inquire(s.book.contacts)
		s.outer.timedOut(false)
		return
	}
	if len(s.memberIDs()) > 1 && s.timer.boundByLongerTimeout(s.now) {
		if s.cfg.driven {
			s.out.Emit(part.FormerPromise())
		}
		return
	}
	s.metrics.Polls++
	s.outer.timedOut(true)
	s.seeRound(s.promised)
	s.setCandidate(newPoll(s.state))
	s.net.toMembers(&message{kind: kindPrepare, poll: true, ballot: s.candidacy.ballot, first: s.chosen + 1, chosen: s.chosen})
	// The answer promises nothing, so that the node may count its own without a save.
	s.handlePollAnswer(s.cfg.ID, true)
}

func (s *server) handlePollAnswer(from coterie.NodeID, willing bool) {
	outcome := s.candidacy.countWilling(from, willing)
	if outcome == quorum.Won {
		s.prepare()
	}
}

// prepare is phase 1a, for all slots that this node does not know to be chosen: "A newly chosen leader executes phase 1
// for infinitely many instances" (Lamport 2001, §3). The ballot is promised by this node, durably, before anybody hears
// of it, so that it is never used again.
func (s *server) prepare() {
	s.becomeFollower("")
	s.promiseNextBallot()
	s.setCandidate(newPhase1(s.state))
	s.metrics.Ballots++
	s.net.toMembers(&message{kind: kindPrepare, ballot: s.promised, first: s.candidacy.from, chosen: s.chosen})
	// The node counts its own promise like any other, when it is durable. Its own accepted values are in its log.
	s.net.send(s.cfg.ID, &message{kind: kindPromise, ballot: s.promised, willing: true, first: s.candidacy.from})
}

// handlePromise counts a promise, or an answer to a poll.
func (s *server) handlePromise(from coterie.NodeID, m *message) {
	if from != s.cfg.ID {
		s.fetcher.noteChosen(from, m.chosen)
	}
	switch {
	case s.lead != nil && m.poll && s.lead.ballot == m.ballot:
		s.lead.handleNominee(from, m)
	case s.candidacy == nil || !s.candidacy.answeredBy(m):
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
	p := s.candidacy.promiseOf(from)
	if !p.continuedBy(m) {
		return
	}
	if m.omitsCompacted() {
		// A leader that has passed these slots asks again, for the rest. Any other node must catch up first.
		if !s.hasProposed(m.start) {
			s.becomeFollower("")
		}
		return
	}
	s.candidacy.takePart(p, m)
	if p.done && s.lead == nil && s.candidacy.phase1Done(s.configAt(s.chosen+1)) {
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
	if s.candidacy != nil && !s.candidacy.poll && s.candidacy.ballot.Less(m.ballot) {
		s.becomeFollower("")
	}
}

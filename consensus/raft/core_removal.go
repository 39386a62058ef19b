package raft

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// A node learns of its removal from its log, or from a list of members that lacks it; see follower.removed. A node that was down
// must ask for that list. Its pre-votes are not enough: only the leader sends the list in response, and a learner or witness never campaigns.
// So a leaderless node asks the members in its log. The question is a Read without a question number, which disturbs no node.

// inquiry is a node's search for its own removal. No decision of the protocol depends on it.
type inquiry struct {
	due       instant // when to ask; 0 while the node has no reason to ask
	asked     bool    // this incarnation has asked, so its handshakes name a return address
	announced bool    // the application knows of the current removal
}

const (
	minInquiryDelay = 10 * time.Second // a short outage causes no questions, even with short timeouts
	maxInquiryPause = 20 * time.Second // shorter than the time for which the members keep a return address
)

// next returns the time of the next question.
func (q *inquiry) next() instant {
	if q.due == 0 {
		return never
	}
	return q.due
}

// watchRemoval ends a batch. It announces a removal, or asks the members if this node has had no leader for long.
func (c *Core) watchRemoval() {
	q := &c.admission.inquiry
	c.server.follow.noteMembership()
	// A node that may lead is in its configuration, which saves the search for it in a healthy group.
	healthy := c.state.mayLead && c.state.leader != "" && !c.server.follow.expelled
	removed := !healthy && c.server.follow.removed()
	if removed != q.announced {
		q.announced = removed
		c.announceRemoval(removed)
	}
	switch {
	case removed, c.state.leader != "", c.admission.ident.group() == 0:
		q.due = 0
	case q.due == 0:
		q.due = c.state.now + max(part.DoubtTimeouts*c.state.cfg.ElectionTimeout, minInquiryDelay)
	case c.state.now >= q.due:
		q.due = c.state.now + min(2*c.state.cfg.ElectionTimeout, maxInquiryPause)
		c.admission.inquire()
	}
}

func (c *Core) announceRemoval(removed bool) {
	if !removed {
		c.state.cfg.facts.Removed.Store(nil)
		return
	}
	c.state.cfg.facts.Removed.Store(&ErrRemoved)
	c.state.out.Emit(Leaderless{Attempts: c.server.election.attempts, Removed: true, Problem: part.RemovedProblem})
}

// inquire asks the other members whether they list this node. The question names no term, so it deposes no leader.
func (a *admission) inquire() {
	address := a.loggedAddress()
	if address != "" && !a.inquiry.asked {
		a.inquiry.asked = true
		a.introduceSelf()
	}
	for _, m := range a.state.conf.Members {
		if m.ID == a.state.cfg.ID {
			continue
		}
		a.net.send(m.ID, &message{kind: kindRead})
		if address != "" {
			a.peers.Ask(m.ID) // the member may have restarted since the last handshake
		}
	}
}

func (a *admission) loggedAddress() string {
	self, _ := a.state.conf.Find(a.state.cfg.ID)
	return self.Address
}

func (m *message) isInquiry() bool { return m.kind == kindRead && m.question == 0 && m.term == 0 }

// answerInquiry sends the members to a node that is not among them. A follower answers only while it has the configuration of a
// leader that it has just heard. Otherwise it could deny a member that was added since.
func (s *server) answerInquiry(to coterie.NodeID) {
	heard := s.state.leader != "" && s.state.now < s.timer.heard+s.state.cfg.ElectionTimeout
	current := s.lead != nil || (heard && !s.follow.lacksConfig())
	if current && s.state.configCommitted() && !s.state.conf.has(to) {
		s.net.send(to, &message{kind: kindIntroduce, term: s.state.term, members: s.state.conf.Membership})
	}
}

// errNotLeading is the result of an administrative call at a node that does not lead. It always matches coterie.ErrNotLeader, so
// a caller that searches for the leader goes on to the next node.
func (s *server) errNotLeading() error {
	if s.follow.removed() {
		return fmt.Errorf("%w: %w", ErrRemoved, s.state.notLeader())
	}
	return s.state.notLeader()
}

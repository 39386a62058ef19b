package raft

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// Reconfigure starts a membership change. The result is a [Done] event with the id, once the new configuration is committed.
// Only one change runs at a time, and none before the leader has committed an entry of its term. Otherwise two disjoint
// majorities could form (raft-dev, "bug in single-server membership changes", 2015).
//
// A node is ready if it has responded recently and has applied the log.
//   - New voters are learners until they are ready. If one does not respond for four election timeouts, the change is rolled
//     back with [ErrNotCaughtUp].
//   - A majority of the next voters must be ready within two election timeouts, or the error is [coterie.ErrNoQuorum]. A new
//     witness is not ready, because it gets the log only as a member.
//   - Changing the voters also needs responses from a majority of the current voters.
//   - If the majority needs a voter whose address changes, the leader tries the address first: see [Node.Move].
func (c *Core) Reconfigure(now time.Time, id uint64, change Change) {
	c.enter(now)
	defer c.checkInvariants()
	c.server.reconfigure(id, change, 0)
}

// Promote makes a caught-up learner a voter. If the learner has the log, the call waits up to two election timeouts for its
// state machine. The result is a [Done] event with the id.
func (c *Core) Promote(now time.Time, id uint64, learner coterie.NodeID) {
	c.enter(now)
	defer c.checkInvariants()
	m, ok := c.state.conf.Find(learner)
	if c.server.lead != nil {
		if !ok || m.Role != Learner {
			c.state.finish(id, fmt.Errorf("%w: %s is not a learner", ErrInvalidChange, learner))
			return
		}
		if !c.server.lead.peers.caughtUp(c.server.lead.peers.find(learner)) {
			c.state.finish(id, ErrNotCaughtUp)
			return
		}
	}
	c.server.reconfigure(id, Change{Set: []Member{{ID: learner, Priority: m.Priority}}}, c.state.now+2*c.state.cfg.ElectionTimeout)
}

// reconfigure begins a change. If until is not 0, the new voters must be fit by then.
func (s *server) reconfigure(id uint64, change Change, until instant) {
	l := s.lead
	switch {
	case l == nil:
		s.state.finish(id, s.state.notLeader())
		return
	case s.outer.rejection() != nil:
		s.state.finish(id, s.outer.rejection())
		return
	case l.change.undoneBy(change):
		s.appendMembers(l.change.undo(id))
		return
	case !l.mayChangeMembers():
		s.state.finish(id, ErrBusy)
		return
	}
	var next Membership
	change, err := s.state.conf.arrivals.resolve(change, s.state.conf.Membership)
	if err == nil {
		next, err = change.apply(s.state.conf.Membership)
	}
	if err != nil || next.Equal(s.state.conf.Membership) {
		s.state.finish(id, err)
		return
	}
	l.noteWork()
	s.appendMembers(l.change.begin(id, change, next, until))
}

// mayChangeMembers reports whether the leader may begin a membership change. Otherwise two majorities might not meet.
func (l *leadership) mayChangeMembers() bool {
	switch {
	case !l.state.configCommitted(), l.state.conf.Joint():
		// Suppose that a, of a, b and c, adds d and then e before b and c know of it. Then a, d and e commit, while b and c
		// elect another leader.
		return false
	case !l.peers.committedOwnEntry():
		// Suppose that a, of a, b, c and d, has appended the addition of e. The next leader, b, commits the removal of a with c.
		// Then d and e elect a, which replaces that committed entry.
		return false
	}
	return !l.handover.pending() && l.change.id == 0
}

// autoPromotion returns the configuration in which a fit learner with Member.AutoPromote is a voter, or nil.
func (l *leadership) autoPromotion() *Membership {
	if !l.mayChangeMembers() {
		return nil
	}
	for _, p := range l.peers.all {
		m, ok := l.state.conf.Find(p.id)
		if !ok || m.Role != Learner || !m.AutoPromote || !l.peers.fit(p) {
			continue
		}
		m.Role = Voter
		m.AutoPromote = false
		next, err := Change{Set: []Member{m}}.apply(l.state.conf.Membership)
		if err == nil && l.peers.feasible(next) == nil {
			l.state.metrics.Promotions++
			return new(l.state.conf.stepTo(next, &l.state.cfg))
		}
	}
	return nil
}

// appendMembers appends the configuration that a part of the leader has returned, unless that is nil.
func (s *server) appendMembers(m *Membership) {
	if m == nil {
		return
	}
	s.state.appendOwn(consensus.Entry{Term: s.state.term, Internal: true, Command: encodeMembership(*m)})
	s.state.metrics.ConfigChanges++
	s.state.noteConfiguration(s.state.log.last())
	s.useNewestMembers()
	s.lead.change.appended()
}

// useNewestMembers uses the newest configuration in the log, committed or not (§6). See storeEntries for the reason.
func (s *server) useNewestMembers() {
	s.state.conf.useNewest(&s.state.base)
	s.state.findSelf(s.outer.admitsAsLeader())
	s.outer.membersChanged()
	s.news.announceMembers(s.follow.lacksConfig())
	// A leader that kept counting the former members could commit an entry that the next majority lacks, see quorumOf.
	if s.lead != nil {
		s.lead.rebuildPeers()
	} else if s.state.mayLead && !s.timer.running() {
		s.timer.reset()
	}
}

// afterCommit runs the steps that wait for a configuration to be committed. The present leader follows a joint
// configuration with the new configuration alone (§6). A leader that is no longer a voter steps down.
//
// Suppose that a leader left the joint configuration before its commit. The new voters alone could commit.
// The old voters know of no change, and could elect another leader.
func (s *server) afterCommit() {
	if !s.state.configCommitted() {
		return
	}
	if s.news.owesCommit() {
		// In a log that is catching up, a node that an old entry removes may be a member again, and even the leader.
		if !s.follow.lacksConfig() {
			s.news.announceDepartures()
		}
		s.outer.membersCommitted()
		s.state.findSelf(s.outer.admitsAsLeader())
		s.news.announceCommit()
	}
	l := s.lead
	if l == nil {
		return
	}
	if s.state.conf.Joint() {
		if l.peers.committedOwnEntry() { // see mayChangeMembers
			s.appendMembers(&Membership{Members: s.state.conf.Members, Identity: s.state.conf.Identity})
		}
		return
	}
	l.change.answerIfCommitted()
	if !s.state.mayLead && l.peers.committedOwnEntry() {
		// The others need not wait for an election timeout: the furthest campaigns at once.
		if next := l.peers.furthest(); next != "" {
			s.net.send(next, &message{kind: kindTimeoutNow, term: s.state.term})
		}
		s.becomeFollower(s.state.term, "")
		s.state.abandonProposals()
	}
}

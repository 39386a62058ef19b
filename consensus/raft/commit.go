package raft

import (
	"time"

	"github.com/coterie-go/coterie"
)

// handleAppendReply applies the rules for leaders of figure 2 to the answer of a peer. The leader's own answer comes from its
// disk, see saveNew.
func (s *server) handleAppendReply(from coterie.NodeID, m *message) {
	l := s.lead
	if l == nil {
		return
	}
	p := l.acceptReply(from, m)
	if p == nil {
		return
	}
	// "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry (§5.3)."
	if m.refused {
		l.disks.checkRefusal(p, m)
		l.replicator.handleRefusal(p, m)
		// The peer needs a snapshot, and the next commit may need the peer. So a restarted leader takes the commits in its journal.
		if p.floor > s.state.committed {
			s.commitTo(min(s.state.replayedCommit, s.state.log.last()))
		}
		return
	}
	// Such a match would count as a copy of the next entries. They would commit without a majority, and the next leader could lack them.
	if m.matchIndex > s.state.log.last() {
		return // No correct peer says so: the answer is of this leader's term, and the leader's log only grows.
	}
	// "If successful: update nextIndex and matchIndex for follower (§5.3)."
	// A late answer names fewer entries than the peer has, so matchIndex does not follow it.
	if m.matchIndex > p.match {
		p.advance(m.matchIndex, m.round, s.state.cfg.MaxInflightBytes)
		if p.seat.votes() {
			s.advanceCommit()
		}
	}
	if s.lead == nil {
		return // A leader steps down when it has committed its own removal.
	}
	l.replicator.updateFlow(p, m)

	// These procedures wait for the progress of a peer.
	if !p.disk.counts() {
		l.disks.restore(p)
	}
	if l.change.request != nil {
		s.appendMembers(l.change.proceed())
	}
	if p == l.change.partner {
		l.change.answerIfCommitted()
	}
	if l.handover.pending() {
		l.handover.proceed()
	}
	if p.seat.leaving && min(p.match, p.committed, s.state.committed) >= s.state.conf.index { // it knows of its removal
		l.dropPeer(p)
	}
}

// advanceCommit is the last rule of figure 2. The commit index becomes the highest index that a majority has matched, if the
// entry there is of the leader's term (§5.4.2). See ofOwnTerm and quorumOf for the entries that would be lost otherwise.
func (s *server) advanceCommit() {
	peers := &s.lead.peers
	index := peers.quorumOf(matchOf)
	if index <= s.state.committed || !peers.ofOwnTerm(index) {
		return
	}
	s.commitTo(index)
	if s.lead != nil {
		s.lead.reads.serveConfirmed()
	}
}

// ofOwnTerm reports whether an entry is of the leader's term. A majority of copies commits only such an entry (figure 8).
//
// Suppose that only a has entry 2 of term 2, and only c has entry 2 of term 3. In term 4, a copies its entry to b and crashes.
// The last term of c is still the highest. So b elects c, which replaces an entry that a majority had.
func (t *tracker) ofOwnTerm(index uint64) bool { return index >= t.begin }

// commitTo learns that the log is decided through an index that it holds.
//
// The commit index never goes back. Suppose that b has applied entry 7, and a new leader still has the commit index 5. If b took
// that index, it could install a late snapshot of entry 6, and its state would go back in time.
func (s *server) commitTo(index uint64) {
	if index <= s.state.committed {
		return
	}
	s.state.setCommitted(index)
	s.trace.event(TraceCommit)
	s.afterCommit()
}

// Resume implements [consensus.Resumer].
func (c *Core) Resume(now time.Time, index uint64) {
	c.enter(now)
	defer c.checkInvariants()
	if index <= c.state.log.last() { // see setCommitted
		c.server.commitTo(index)
	}
}

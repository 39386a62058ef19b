package raft

import "github.com/coterie-go/coterie"

// handleAppendReply applies the rules for leaders of figure 2 to the answer of a peer. The leader's own answer comes from its
// disk, see saveNew.
func (c *Core) handleAppendReply(from coterie.NodeID, m *message) {
	p := c.acceptReply(from, m)
	if p == nil {
		return
	}
	// "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry (§5.3)."
	if m.refused {
		c.handleRefusal(p, m)
		return
	}
	if m.index > c.log.last() {
		return // No correct peer says so: the answer is of this leader's term, and the leader's log only grows.
	}
	// "If successful: update nextIndex and matchIndex for follower (§5.3)."
	if m.index > p.match {
		p.match, p.next, p.matchRound = m.index, max(p.next, m.index+1), m.round
		p.inflight.widen(c.cfg.MaxInflightBytes)
		if p.seat.votes() {
			c.advanceCommit()
		}
	}
	if c.lead != nil { // A leader steps down when it has committed its own removal.
		c.updateFlow(p, m)
		c.resumeWaiting(p)
	}
}

// advanceCommit is the last rule of figure 2. The commit index becomes the highest index that a majority has matched, if the
// entry there is of the leader's term (§5.4.2).
func (c *Core) advanceCommit() {
	l := c.lead
	index := l.quorumOf(matchOf, c.conf.Joint())
	if index <= c.committed || index < l.begin {
		return
	}
	c.committed = index
	c.trace(TraceCommit, nil, "")
	c.afterCommit()
	if c.lead != nil {
		c.answerReads()
	}
}

// handleRefusal moves next back to where the logs may agree (§5.3). The follower's hint lets it skip whole terms.
func (c *Core) handleRefusal(p *peer, m *message) {
	if m.index <= p.match && m.round > p.matchRound {
		c.claim(p)
	}
	if m.index <= p.match || m.index >= p.next || p.mode == installing {
		return // The refusal is late: the peer has accepted the entry since, or the leader has gone back already.
	}
	if p.mode == probing && m.index != p.next-1 {
		return
	}
	c.metrics.Refusals++
	if m.hint == 0 && p.match == 0 && !p.seat.witness {
		p.floor = c.witnessedUntil(p.id)
	}
	// An entry cannot agree if its term is later than the term of the follower's entry at the hint.
	agree := min(m.hint, m.index-1)
	for agree > p.match && agree > c.logStart() && c.sentTerm(agree) > m.at {
		agree--
	}
	p.probe(max(agree, p.match) + 1)
	// A follower whose state machine is slow refuses again and again.
	p.inflight.limit = c.sender.Bytes(p.id, c.cfg.MaxMessageBytes)
}

// acceptReply returns the peer that has answered, or nil if the answer does not count. Even a refusal shows that the peer is
// alive, and that it followed this leader in the round that it echoes (§8).
func (c *Core) acceptReply(from coterie.NodeID, m *message) *peer {
	l := c.lead
	if l == nil {
		return nil
	}
	p := l.find(from)
	if p == nil || m.epoch < p.seat.since {
		return nil // An answer from a former membership describes another disk.
	}
	if m.lost|p.disk.lost != 0 && !c.checkDisk(p, m) {
		return nil
	}
	if p.transfer != nil && p.presence.silence(c.now) > 2*c.cfg.ElectionTimeout {
		c.resumeSending(p)
	}
	if p.presence.answer(c.now) {
		c.out.Emit(MemberFound{ID: p.id})
		c.noteWork()
	}
	if m.round > p.round && m.round <= l.round {
		p.round = m.round
		c.confirm()
	}
	return p
}

// updateFlow decides how the leader sends to a peer that has accepted an append, and measures how far the peer is behind.
func (c *Core) updateFlow(p *peer, m *message) {
	p.probeSent = false
	if p.mode == installing && (p.match >= p.transfer.base.index || p.match >= c.startFor(p)) {
		c.endSending(p, p.match+1)
	}
	if p.mode == probing && p.match+1 >= p.next {
		p.mode = replicating
	}
	p.inflight.acknowledge(p.match)
	c.measure(p, m)
	p.behind = p.behind && (p.mode != replicating || !p.logPace.current || (p.loading && c.spools()))
}

// resumeWaiting continues the procedures that wait for the progress of a peer.
func (c *Core) resumeWaiting(p *peer) {
	l := c.lead
	if p.disk.lost != 0 {
		c.restoreDisk(p)
	}
	if l.change.wish != nil {
		c.proceedChange()
	}
	if l.transfer.pending() {
		c.tryTransfer()
	}
	if p.seat.leaving && min(p.match, p.committed, c.committed) >= c.conf.index {
		c.dropPeer(p)
	}
}

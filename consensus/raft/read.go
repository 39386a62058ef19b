package raft

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// Read asks for a read index (§8, thesis §6.4). A leader confirms by a round of messages that it leads, or knows it by
// its lease; a follower asks the leader.
func (c *Core) Read(now time.Time, id uint64) {
	c.enter(now)
	defer c.checkInvariants()
	switch {
	case c.witness: // it has no state to read
		c.reject(id, c.notLeader())
	case c.outside():
		c.reject(id, ErrRemoved)
	case c.lead != nil:
		c.metrics.Reads++
		c.leadRead(part.Read{ID: id})
	case c.leader == "":
		c.noteWork()
		c.reject(id, c.notLeader())
	default:
		c.metrics.Reads++
		c.metrics.ReadsForwarded++
		c.ask.Add(id, c.now+2*c.cfg.ElectionTimeout)
	}
}

// leadRead serves a read as the leader.
func (c *Core) leadRead(r part.Read) {
	l := c.lead
	c.noteWork()
	if c.cfg.LeaseReads && c.committed >= l.begin && c.leased() && len(l.reads) == 0 {
		c.metrics.LeaseReads++
		c.serveRead(r)
		return
	}
	// The round must begin after the question. Answers to it that follow with others still in flight are later ones.
	r.Round = l.round + 1
	l.reads = append(l.reads, r)
	l.beat = true
}

// answerReads serves the reads whose rounds are confirmed. A leader does not know which entries are committed before it
// has committed the first entry of its term (§8).
func (c *Core) answerReads() {
	l := c.lead
	if len(l.reads) == 0 || c.committed < l.begin {
		return
	}
	l.reads.Confirmed(l.contact.Confirmed, c.serveRead)
}

func (c *Core) serveRead(r part.Read) {
	if r.From == "" {
		c.out.Emit(consensus.ReadAt{ID: r.ID, Index: c.committed})
		return
	}
	term, _ := c.log.term(c.committed)
	c.send(r.From, &message{kind: kindReadReply, term: c.term, epoch: r.Epoch, round: r.Question, index: c.committed, at: term})
}

// refuseRead answers a read of a leader that leads no more.
func (c *Core) refuseRead(r part.Read) {
	if r.From == "" {
		c.reject(r.ID, c.notLeader())
	}
	// A follower asks the next leader of its own accord.
}

// handleRead takes a follower's question. Question 0 only wakes the leader of a quiet group.
func (c *Core) handleRead(from coterie.NodeID, m *message) {
	switch {
	case c.lead == nil:
		c.send(from, &message{kind: kindReadReply, term: c.term, epoch: m.epoch, round: m.round, refused: true})
	case m.round == 0:
		c.noteWork()
	default:
		c.leadRead(part.Read{From: from, Epoch: m.epoch, Question: m.round})
	}
}

// handleReadReply answers every read that was asked for by this question or an earlier one.
func (c *Core) handleReadReply(_ coterie.NodeID, m *message) {
	if m.refused || !c.ask.Known(m.epoch, m.round) {
		return // the answer is outdated, or its sender leads no more; the question is repeated
	}
	if m.index <= c.committed {
		c.requireSame(m.index, m.at)
	}
	if c.lead == nil && c.log.matches(m.index, m.at) {
		// The entry at that index is the committed one, so that this node need not wait to be told.
		c.commitTo(m.index)
	}
	c.ask.Answered(m.round, func(id uint64) { c.out.Emit(consensus.ReadAt{ID: id, Index: m.index}) })
}

// flushAsked puts the reads of the batch to the leader.
func (c *Core) flushAsked() {
	if c.ask.Fresh() {
		c.askLeader()
	}
}

func (c *Core) askLeader() {
	question, ok := c.ask.Ask(c.now + c.cfg.HeartbeatInterval)
	if ok && c.leader != "" && c.lead == nil {
		c.noteWork()
		c.send(c.leader, &message{kind: kindRead, term: c.term, epoch: c.ask.Epoch, round: question})
	}
}

// tickReads asks again, for messages are lost and leaders change, and gives up in the end.
func (c *Core) tickReads() {
	switch {
	case c.now < c.ask.Due:
		return
	case c.lead != nil:
		c.ask.Expired(never, func(id uint64) { c.leadRead(part.Read{ID: id}) })
	default:
		c.ask.Expired(c.now, func(id uint64) { c.reject(id, c.notLeader()) })
	}
	c.askLeader()
}

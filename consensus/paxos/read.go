package paxos

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// Read asks for a slot fit for a linearizable read. A leader confirms by a round of messages that it leads, or knows it
// by its lease; another node asks the leader.
func (c *Core) Read(now time.Time, id uint64) {
	c.enter(now)
	defer c.checkInvariants()
	switch {
	case c.lead != nil:
		c.metrics.Reads++
		c.leadRead(part.Read{ID: id})
	case c.leader == "":
		c.reject(id, c.notLeader())
	default:
		c.metrics.Reads++
		c.ask.Add(id, c.now+2*c.cfg.ElectionTimeout)
	}
}

// current reports whether the leader knows all that was chosen before its ballot: all that phase 1 has found, for all
// configurations in force, is chosen now.
func (c *Core) current() bool {
	l := c.lead
	return c.chosen >= max(l.inherited, c.bid.last) && c.phase1DoneAll()
}

func (c *Core) leadRead(r part.Read) {
	l := c.lead
	if c.cfg.LeaseReads && len(l.reads) == 0 && c.current() && c.leased() {
		c.metrics.LeaseReads++
		c.serveRead(r)
		return
	}
	// The round must begin after the question.
	r.Round = l.round + 1
	l.reads = append(l.reads, r)
	l.beat = true
}

// answerReads serves the reads whose rounds are confirmed.
func (c *Core) answerReads() {
	l := c.lead
	if len(l.reads) > 0 && l.reads[0].Round <= l.contact.Confirmed && c.current() {
		l.reads.Confirmed(l.contact.Confirmed, c.serveRead)
	}
}

func (c *Core) serveRead(r part.Read) {
	if r.From == "" {
		c.out.Emit(consensus.ReadAt{ID: r.ID, Index: c.chosen})
		return
	}
	c.send(r.From, &message{kind: kindReadReply, ballot: c.bid.ballot, willing: true, epoch: r.Epoch, round: r.Question, chosen: c.chosen})
}

// handleRead takes another node's question.
func (c *Core) handleRead(from coterie.NodeID, m *message) {
	if c.lead == nil {
		c.send(from, &message{kind: kindReadReply, ballot: c.promised, epoch: m.epoch, round: m.round})
		return
	}
	c.leadRead(part.Read{From: from, Epoch: m.epoch, Question: m.round})
}

// handleReadReply answers every read that was asked for by this question or an earlier one.
func (c *Core) handleReadReply(m *message) {
	if !m.willing || !c.ask.Known(m.epoch, m.round) {
		return // the answer is outdated, or its sender does not lead; tickReads asks again
	}
	if c.lead == nil && m.ballot == c.promised {
		c.hear(m.ballot.Node, m.ballot, m.chosen)
	}
	c.ask.Answered(m.round, func(id uint64) { c.out.Emit(consensus.ReadAt{ID: id, Index: m.chosen}) })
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
		c.send(c.leader, &message{kind: kindRead, ballot: c.promised, epoch: c.ask.Epoch, round: question})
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

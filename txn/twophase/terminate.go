package twophase

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/timer"
)

// inquire asks for the outcome of a part without news. It asks the coordinator first. If the coordinator does not
// answer and the part is in doubt, it asks all other participants too (cooperative termination).
func (c *Core) inquire(p *part) {
	c.out.Send(p.coordinator, (&message{kind: kindInquire, id: p.id}).encode())
	if p.phase == Prepared && p.tries > 0 {
		payload := (&message{kind: kindInquire, id: p.id, peer: true}).encode()
		for _, n := range p.members {
			if n != c.cfg.ID {
				c.out.Send(n, payload)
			}
		}
	}
	c.timers.Set(&p.timer, c.now.Add(timer.Backoff(c.cfg.InquireAfter, p.tries)))
	p.tries++
}

func (c *Core) onInquire(from coterie.NodeID, m *message) error {
	if m.peer {
		return c.onPeerInquiry(from, m)
	}
	node, at := m.node, m.at
	if err := c.checkMine(node, at); err != nil {
		return err
	}
	t, o := c.coord.Get(m.id), aborted // presumed
	switch {
	case t == nil:
	case t.phase == Committing:
		o = committed
	default:
		o = pending
	}
	c.answer(from, m.id, o)
	return nil
}

// onPeerInquiry answers another participant, but only with a certain outcome. A part that has not voted can make the
// abort certain by a promise never to vote yes. The promise must be durable before another part aborts because of it.
func (c *Core) onPeerInquiry(from coterie.NodeID, m *message) error {
	p := c.part.Get(m.id)
	if p == nil {
		// Unknown does not mean aborted: a participant drops its committed transactions.
		if e := c.recent.Get(m.id); e.known() && e.outcome != readOnly {
			c.answer(from, m.id, e.outcome)
		}
		return nil
	}
	switch p.phase {
	case Working, Voting:
		if !p.doomed {
			if c.mayHaveVoted(p) {
				return nil
			}
			c.reject(p)
		}
		c.answer(from, m.id, aborted)
	case Refused:
		c.answer(from, m.id, aborted)
	case Aborting:
		if p.certain {
			c.answer(from, m.id, aborted)
		}
	case Committing, Committed:
		c.answer(from, m.id, committed)
	case Prepared: // in doubt too
	}
	return nil
}

// mayHaveVoted reports whether this node may have cast a read-only vote for the part and forgotten it. Such a vote is
// in no record. After a restart the node cannot know it, and a repeated message or repeated work looks new. The
// coordinator may have committed because of that vote.
func (c *Core) mayHaveVoted(p *part) bool {
	node, at, _ := parseID(p.id)
	return c.epoch > 1 || at.before(c.lows[node]) || at.before(c.left[node])
}

// reject ends a part that has not voted.
func (c *Core) reject(p *part) {
	c.save(&record{kind: recordRejected, openTxn: openTxn{id: p.id}})
	p.logged = true
	if p.phase == Voting {
		p.doomed = true // the resource is told when it has answered
	} else {
		c.out.Emit(AbortAsked{p.id})
	}
	p.phase, p.tries = Refused, 0
	c.vote(p.coordinator, p.id, txn.No, "another participant asked for the end of it")
	c.timers.Set(&p.timer, c.now.Add(c.cfg.InquireAfter))
}

func (c *Core) answer(to coterie.NodeID, id txn.ID, o outcome) {
	c.send(to, &message{kind: kindResponse, id: id, outcome: o, time: c.CommitTime(id).Time})
}

// onResponse takes the response to an inquiry. It may be out of date, and then concerns a part that is no longer in doubt.
func (c *Core) onResponse(from coterie.NodeID, m *message) error {
	p := c.part.Get(m.id)
	if p == nil {
		return nil
	}
	if from != p.coordinator && !slices.Contains(p.members, from) {
		return fmt.Errorf("response from a node that is not a participant")
	}
	switch {
	case m.outcome == pending:
		if from == p.coordinator && p.timer.Running() {
			p.tries = 0
			c.timers.Set(&p.timer, c.now.Add(c.cfg.InquireAfter))
		}
	case p.phase == Prepared && m.outcome == committed:
		c.commitPart(p, m.time)
	case m.outcome == aborted && (p.phase == Prepared || p.phase == Working || p.phase == Refused && from == p.coordinator):
		c.abortPart(p)
	}
	return nil
}

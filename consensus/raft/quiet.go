package raft

import (
	"time"

	"github.com/coterie-go/coterie"
)

// quietMode stretches all time-outs of an idle group by quietFactor.
//
//	          enters                                   leaves
//	leader    after Config.QuiesceAfter without work   when there is work (noteWork), or when it steps down
//	follower  by a heartbeat that says so              by another append, by work (noteWork), or when it loses its leader
type quietMode struct{ quiet bool }

const quietFactor = 32

func (q *quietMode) enterQuiet() { q.quiet = true }
func (q *quietMode) leaveQuiet() { q.quiet = false }

// patience returns the length of the time-out d in the present mode.
func (q *quietMode) patience(d time.Duration) time.Duration {
	if q.quiet {
		return d * quietFactor
	}
	return d
}

// noteWork notes that there is something to do in the group. If it was quiet, a leader speaks up at once, and must hear
// from a quorum in time again. A follower asks its leader for a heartbeat, and campaigns if none comes in time.
func (c *Core) noteWork() {
	l := c.lead
	if l != nil {
		l.workAt = c.now
	}
	if !c.timer.quiet {
		return
	}
	c.timer.leaveQuiet()
	if l != nil {
		l.beat, l.beatDue = true, c.now
		l.contact.Until = c.now + c.cfg.ElectionTimeout
		c.extendContact()
		return
	}
	c.timer.heard = c.now
	c.resetTimeout()
	if c.leader != "" {
		c.send(c.leader, &message{kind: kindRead, term: c.term, epoch: c.ask.Epoch})
	}
}

// Liveness passes on the opinion of a failure detector about a node. A follower of a quiet group whose leader is suspected
// expects to hear from it at once; a quiet leader wakes.
func (c *Core) Liveness(now time.Time, id coterie.NodeID, l coterie.Liveness) {
	c.enter(now)
	if c.lead != nil || id == c.leader && l != coterie.Alive {
		c.noteWork()
	}
}

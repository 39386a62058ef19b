package centralized

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Follow takes the result of an election: the id of the peer that is to coordinate. An id that is not a peer, for example
// "", means that there is no coordinator. If the election names this node, it claims an epoch. If this node already
// grants, it continues until another node claims a higher epoch. The nodes' results may differ and be wrong: see the
// package comment.
func (c *Core) Follow(now time.Time, id coterie.NodeID) {
	c.start()
	place, ok := slices.BinarySearch(c.peers, id)
	if !ok {
		place = nobody
	}
	c.elected = place
	switch {
	case place != c.self:
		c.claimAt, c.claims = time.Time{}, 0
		if c.desk != nil && !c.desk.open {
			c.desk = nil
		}
	case c.desk == nil && c.claimAt.IsZero():
		c.claim(now)
	}
}

// claim begins an epoch: the lowest of this node's epochs that is higher than all it has heard of. If this node also
// owned the previous epoch, it keeps the waiting requests and the list of silent nodes.
func (c *Core) claim(now time.Time) {
	c.claimAt = time.Time{}
	n := uint64(len(c.peers))
	epoch := c.seen/n*n + uint64(c.self)
	if epoch <= c.seen {
		epoch += n
	}
	if epoch > maxEpoch {
		c.desk = nil
		return
	}
	d := newDesk(epoch, len(c.peers))
	if old := c.desk; old != nil {
		d.inherit(old)
	}
	c.desk = d
	c.stats.Claims++
	c.promise(epoch)
	d.resend = resend{pause: c.cfg.Resend, at: now.Add(c.cfg.Resend)}
	c.wakeAt(d.at)
	for i := range c.peers {
		c.claimFrom(now, i)
	}
	for _, r := range c.waiting() {
		c.askAgain(now, r)
	}
}

// claimFrom asks one node for its promise. The one to itself counts when it is durable, as every other.
func (c *Core) claimFrom(now time.Time, i int) {
	p := &c.desk.followers[i]
	if i != c.self && p.asked.IsZero() {
		p.asked = now
	}
	c.send(i, message{kind: kindClaim, epoch: c.desk.epoch, name: p.from, over: p.void}, &c.stats.Others)
}

// remind repeats the claim to the nodes that have not answered. The interval is constant while others wait for the responses.
// It grows once the silent nodes are given up. Those nodes may still believe that they hold names.
func (c *Core) remind(now time.Time) {
	d := c.desk
	if !slices.ContainsFunc(d.followers, func(p follower) bool { return !p.answered }) {
		return
	}
	if !now.Before(d.at) {
		if d.open {
			d.pause = min(2*d.pause, backoff*c.cfg.Resend)
		}
		d.at = now.Add(d.pause)
		for i, p := range d.followers {
			if !p.answered {
				c.claimFrom(now, i)
			}
		}
	}
	c.wakeAt(d.at)
}

// onPromise takes a page of a report, or the confirmation that the node has given up its holdings.
func (c *Core) onPromise(now time.Time, from int, m message) {
	d := c.desk
	p := &d.followers[from]
	switch {
	case p.answered || p.void != m.over || !m.over && p.from != m.name:
		return // it was here before
	case m.over:
		p.void = false
	default:
		for _, h := range m.held {
			d.adopt(from, h)
		}
		if p.void {
			break // it reports a name that was taken from it since
		}
		if m.more {
			p.from = m.held[len(m.held)-1].name + "\x00" // the next one there can be
			c.claimFrom(now, from)
			return
		}
	}
	if !p.void {
		p.answered = true
	}
	c.tryOpen(now)
}

// tryOpen opens the desk when a majority has promised, and no other node must be waited for.
func (c *Core) tryOpen(now time.Time) {
	d := c.desk
	if d.open {
		return
	}
	answered := 0
	for _, p := range d.followers {
		switch {
		case p.answered:
			answered++
		case c.cfg.Lost < 0 || p.asked.IsZero():
			return
		default:
			until := p.asked.Add(c.cfg.Lost)
			if now.Before(until) {
				c.wakeAt(until)
				return
			}
		}
	}
	if 2*answered <= len(d.followers) {
		return
	}
	for i, p := range d.followers {
		if !p.answered {
			d.giveUp(i)
			c.stats.GivenUp++
		}
	}
	d.open = true
	c.claims = 0
	c.nextOfAll(now)
}

// overtaken ends the coordination of this node, because there is a higher epoch. If the election still names this node,
// it claims again after a pause that grows each time. Two nodes that are both elected therefore do not hinder each
// other for long.
func (c *Core) overtaken(now time.Time, epoch uint64) {
	c.see(epoch)
	c.desk = nil
	if c.elected != c.self || !c.claimAt.IsZero() {
		return
	}
	pause := min(c.cfg.Resend<<min(c.claims, 8), backoff*c.cfg.Resend)
	c.claims++
	c.claimAt = now.Add(pause)
	c.wakeAt(c.claimAt)
}

// onRejection learns that an epoch, perhaps this node's, is over.
func (c *Core) onRejection(now time.Time, epoch uint64) {
	if c.desk == nil || epoch > c.desk.epoch {
		c.overtaken(now, epoch)
	}
}

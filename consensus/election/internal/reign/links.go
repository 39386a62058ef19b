package reign

import (
	"time"
)

// Heartbeats alone go wrong in two ways if links fail for long:
//
//   - A leader that can send and not receive would lead forever. So its Beat tells how long it has heard nobody. The
//     followers first answer such a Beat, and then disregard it.
//   - A node that cannot hear the leader would claim, the leader would claim above it, and so on forever. So a node that
//     hears both attests that the greater one is alive. The smaller one then follows it, and keeps asking this witness.
//
// Both rules use the field Number of Beat and Stale.

// The Number of a Beat counts the beats since the leader last heard a peer. It is 0 below lonely.
const (
	lonely = beats     // the followers answer
	deaf   = 2 * beats // the followers answer, but do not count the Beat
)

// The Number of a Stale.
const (
	attests  = 1 // the sender hears the leader of Epoch
	inquires = 2 // the sender asks whether the receiver still hears its leader
)

// beat sends a heartbeat to all.
func (c *Core) beat(now time.Time) {
	c.beatAt = now.Add(c.timeout / beats)
	c.unheard = min(c.unheard+1, deaf)
	m := Message{Kind: Beat, Epoch: c.epoch}
	if c.unheard >= lonely {
		m.Number = c.unheard
	}
	for i := range c.ranks {
		c.Send(i, m)
	}
}

// onBeat takes the heartbeat of another node.
func (c *Core) onBeat(now time.Time, from int, m Message) {
	if m.Number >= lonely {
		c.Resend(from, Message{Kind: Stale, Epoch: m.Epoch})
	}
	if m.Number < deaf {
		c.Claimed(now, from, m.Epoch)
	}
}

// stale returns the message that tells another node the epoch of this node. It attests the leader if this node hears the
// leader itself, and the leader is greater than the other node.
func (c *Core) stale(now time.Time, to int) Message {
	m := Message{Kind: Stale, Epoch: c.epoch}
	if c.leader > to && !c.Leads() && c.witness == none && now.Sub(c.heardAt) < c.timeout/2 {
		m.Number = attests
	}
	return m
}

// onStale takes the epoch of another node.
func (c *Core) onStale(now time.Time, from int, m Message) {
	c.See(m.Epoch)
	leader := c.epochOf(m.Epoch)
	switch {
	case m.Number == attests && (c.Leads() || c.witness != none) && leader > c.Me && m.Epoch >= c.epoch:
		c.Relayed(now, from, leader, m.Epoch)
	case c.Leads() && m.Epoch > c.epoch:
		c.Claim(now)
	case m.Number == inquires:
		c.Resend(from, c.stale(now, from))
	}
}

// Relayed is Claimed for a claim that the node at from has passed on. If this node may have no link to the leader, from
// becomes its witness, until the leader itself is heard.
func (c *Core) Relayed(now time.Time, from, place int, epoch uint64) {
	cutOff := c.Leads() || c.witness != none
	c.Claimed(now, place, epoch)
	if cutOff && c.leader == place && c.epoch == epoch && from != place && from != c.Me {
		c.witness = from
	}
}

// inquire asks the witness whether the leader is still alive.
func (c *Core) inquire(now time.Time) {
	c.beatAt = now.Add(c.timeout / beats)
	c.Resend(c.witness, Message{Kind: Stale, Epoch: c.epoch, Number: inquires})
}

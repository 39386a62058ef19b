package swim

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/membership"
)

// probe is the probe in progress (SWIM, section 3.1).
type probe struct {
	target    *member // nil if there is none
	number    uint64
	sentAt    int64
	timeoutAt int64 // when the indirect probe begins
	indirect  bool  // the indirect probe has begun
	asked     int   // the helpers from which an ack or a nack is due
	nacks     int
}

// scaled is a duration that grows while this member is unhealthy (Lifeguard, LHA-Probe).
func (c *Core) scaled(d time.Duration) int64 { return int64(d) * int64(1+c.health) }

// adjustHealth changes the local health multiplier.
func (c *Core) adjustHealth(by int) {
	if !c.cfg.plain {
		c.health = min(max(c.health+by, 0), maxHealth)
	}
}

// probeNext ends a period and begins the next one.
func (c *Core) probeNext() {
	c.endProbe()
	c.probeAt = c.now + c.scaled(c.cfg.ProbeInterval)
	m := c.order.next(c.rand)
	if m == nil || c.self.state == membership.Left {
		return
	}
	c.metrics.Probes++
	c.lastProbe++
	c.probe = probe{target: m, number: c.lastProbe, sentAt: c.now, timeoutAt: c.now + c.scaled(c.cfg.ProbeTimeout)}
	c.begin()
	if m.state != membership.Alive && !c.cfg.plain {
		c.addMember(m) // Lifeguard's buddy system: a suspect learns of it at the first opportunity
	}
	c.packet = appendProbe(c.packet, kindPing, c.probe.number)
	c.send(m.nodeID())
}

// probeIndirectly asks k others, and the target itself by the stream.
func (c *Core) probeIndirectly() {
	p := &c.probe
	p.indirect = true
	for _, m := range c.order.picks(c.rand, indirectProbes, p.target) {
		p.asked++
		c.begin()
		c.packet = appendPingReq(c.packet, p.number, p.target.id())
		c.send(m.nodeID())
	}
	if !c.datagrams {
		c.begin()
		c.packet = appendPadded(c.packet, kindPing, p.number, c.cfg.MaxPacket)
		c.sendWhole(p.target.nodeID())
	}
}

// endProbe judges a probe that has had its period.
func (c *Core) endProbe() {
	p := c.probe
	c.probe = probe{}
	if p.target == nil {
		return
	}
	c.metrics.Failed++
	switch {
	case p.asked == 0:
		c.adjustHealth(1)
	case p.nacks < p.asked: // helpers have not even confirmed that they tried: this member may be the slow side
		c.adjustHealth(p.asked - p.nacks)
	}
	m := p.target
	switch m.state {
	case membership.Alive:
		c.metrics.Suspicions++
		c.declare(m, membership.Suspect, string(c.cfg.ID))
	case membership.Suspect:
		c.confirm(m, []byte(c.cfg.ID))
	case membership.Unreachable, membership.Dead, membership.Left:
	}
}

// acked ends a probe, or a relayed one.
func (c *Core) acked(from coterie.NodeID, m *message) {
	number := m.number
	if p := &c.probe; p.target != nil && p.number == number {
		if m.padded {
			c.metrics.ByStream++
		} else if c.cfg.RoundTrips != nil && from == p.target.nodeID() {
			c.cfg.RoundTrips.Observe(from, time.Duration(c.now-p.sentAt), m.payload)
		}
		c.probe = probe{}
		c.adjustHealth(-1)
		return
	}
	if r, ok := c.relays.take(number); ok {
		c.begin()
		c.packet = appendProbe(c.packet, kindAck, r.theirs)
		c.send(r.origin)
		return
	}
	c.identifyEndpoint(from, number)
}

func (c *Core) nacked(number uint64) {
	if p := &c.probe; p.target != nil && p.number == number {
		p.nacks++
	}
}

// answer acknowledges a ping. A sender that this member considers gone hears of it, and can refute it.
func (c *Core) answer(from coterie.NodeID, m *message) {
	sender := c.table.get(string(from))
	c.begin()
	if m.padded {
		c.packet = appendPadded(c.packet, kindAck, m.number, c.cfg.MaxPacket)
		c.sendWhole(from)
	} else {
		if (sender == nil || sender.state == membership.Alive) && c.self.state != membership.Left {
			c.addNote() // otherwise the records below need the space
		}
		c.packet = appendProbe(c.packet, kindAck, m.number)
		if sender != nil && sender.state != membership.Alive && (!c.cfg.plain || !sender.up()) {
			c.addMember(sender)
		}
		if c.self.state == membership.Left {
			c.addMember(c.self)
		}
		c.send(from)
	}
	if sender == nil {
		c.sendDigest(from) // an unknown sender, perhaps from before this member was started
	}
}

// addNote begins a packet with the note of Config.RoundTrips. The note travels as padding.
func (c *Core) addNote() {
	if c.cfg.RoundTrips == nil {
		return
	}
	if note := c.cfg.RoundTrips.Note(); len(note) > 0 && len(note) <= MaxNote {
		c.packet = wire.AppendBytes(append(c.packet, kindPadding), note)
	}
}

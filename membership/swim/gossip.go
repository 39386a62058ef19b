package swim

import (
	"fmt"
	"math"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/membership"
)

// gossipInterval is the time between rounds of gossip while there is news.
func (c *Core) gossipInterval() time.Duration { return c.cfg.ProbeInterval / 5 }

// transmits is how often each update is sent: lambda * ceil(log10(n+1)).
func (c *Core) transmits() int {
	return min(retransmitMult*int(math.Ceil(math.Log10(float64(c.up.count+1)))), maxTransmits-1)
}

// spread queues a member's current state for gossip, replacing older updates about it.
func (c *Core) spread(m *member, by []byte) {
	c.news.addChange(m, by)
	c.gossipSoon()
}

func (c *Core) gossipSoon() {
	if c.gossipAt == never {
		c.gossipAt = c.now + c.within(c.gossipInterval()/2)
	}
}

// gossip sends news to a few other members, and goes on while there is any.
func (c *Core) gossip() {
	c.gossipAt = never
	if c.order.pick(c.rand, nil) == nil { // the next known member gets the whole view
		c.sendAccusations()
		c.news.discard()
		if len(c.news.accused) > 0 {
			c.gossipSoon()
		}
		return
	}
	if c.news.queued() {
		for _, m := range c.order.picks(c.rand, fanout, nil) {
			c.begin()
			c.send(m.nodeID())
		}
	}
	c.sendAccusations()
	if c.news.queued() || len(c.news.accused) > 0 {
		c.gossipAt = c.now + int64(c.gossipInterval())
		return
	}
	c.syncSoon(c.cfg.ProbeInterval / 2) // the gossip has ended; a comparison of views shows whether all news has arrived
}

// accuse soon informs a member that others consider it unreachable.
func (c *Core) accuse(m *member) {
	if c.news.accuse(m) {
		c.gossipSoon()
	}
}

// sendAccusations sends a few accusations at a time, because after a partition there is one for every member of the other side.
func (c *Core) sendAccusations() {
	const each = 8
	for range each {
		m := c.news.nextAccused()
		if m == nil {
			return
		}
		c.begin()
		c.packet = appendMember(c.packet, m, membership.Unreachable, "")
		c.send(m.nodeID())
		m.tidy()
	}
}

// begin starts a packet; the messages that it is for are appended to c.packet.
func (c *Core) begin() { c.packet = c.packet[:0] }

// addMember appends the record of a member.
func (c *Core) addMember(m *member) {
	by := ""
	if m.state == membership.Suspect {
		by = m.ext.suspicion.by[0]
	}
	c.packet = appendMember(c.packet, m, m.state, by)
}

// send fills the packet up with news and sends it. Members' news and applications' broadcasts get half of the space
// each. If one of them needs less, the other gets the rest.
func (c *Core) send(to coterie.NodeID) {
	room := c.room()
	free := room - len(c.packet)
	if free > 0 && c.news.changes.count > 0 {
		most := room
		if c.news.broadcasts.count > 0 {
			most -= min(free/2, c.news.broadcasts.bytes)
		}
		c.piggyback(&c.news.changes, most)
	}
	if c.news.broadcasts.count > 0 {
		c.piggyback(&c.news.broadcasts, room)
	}
	if len(c.packet) > 0 {
		c.sendWhole(to)
	}
}

// room returns how many bytes of messages a packet is filled with.
func (c *Core) room() int { return min(c.cfg.MaxPacket, c.cfg.fill) - c.sealer.overhead() }

// piggyback appends news until the packet has most bytes.
func (c *Core) piggyback(q *queue, most int) {
	q.take(c.transmits(), func(ch *change) bool {
		before := len(c.packet)
		if ch.m != nil {
			c.packet = appendMember(c.packet, ch.m, ch.m.state, ch.by)
		} else {
			c.packet = append(c.packet, ch.body...)
		}
		if len(c.packet) > most {
			c.packet = c.packet[:before]
			return false
		}
		return true
	})
}

// sendWhole sends the packet as it is.
func (c *Core) sendWhole(to coterie.NodeID) {
	packet := c.sealer.seal(to, c.packet)
	c.metrics.Sent++
	c.metrics.SentBytes += uint64(len(packet))
	c.out.Send(to, packet)
}

// Message is a received broadcast. A Core emits it as an event.
type Message struct {
	From    coterie.NodeID
	Payload []byte
}

// maxUserBytes bounds the broadcasts that are being disseminated.
const maxUserBytes = 256 << 10

// ErrTooLarge is returned by Broadcast for a payload that does not fit into a packet beside the protocol's own
// messages. Send less, or put it into metadata.
var ErrTooLarge = fmt.Errorf("swim: broadcast %w", coterie.ErrTooLarge)

// Broadcast spreads a payload to all members, each of which gets it once or, with low probability, not at all. Errors
// are [ErrTooLarge], and coterie.ErrOverloaded while too many bytes are being disseminated.
func (c *Core) Broadcast(now time.Time, payload []byte) error {
	c.advance(now)
	body := appendUser(nil, string(c.cfg.ID), c.self.life, c.news.lastBroadcast+1, payload)
	if most := c.cfg.MaxPacket*3/4 - c.sealer.overhead(); len(body) > most {
		return fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, len(payload), most-(len(body)-len(payload)))
	}
	if !c.news.fits(body) {
		return fmt.Errorf("swim: broadcast: %w", coterie.ErrOverloaded)
	}
	c.news.lastBroadcast++
	if c.up.count > 1 {
		c.news.broadcasts.push(&change{body: body})
		c.gossipSoon()
	}
	return nil
}

// receive takes a broadcast, once, and passes it on.
func (c *Core) receive(m *message) {
	origin := c.lookup(m.target)
	if origin == nil || origin == c.self || origin.life != m.rec.life {
		return
	}
	e := origin.more()
	if e.seen == nil {
		e.seen = &window{}
	}
	if !e.seen.add(m.number) {
		return
	}
	c.out.Emit(Message{From: origin.nodeID(), Payload: append([]byte(nil), m.payload...)})
	body := appendUser(nil, origin.id(), origin.life, m.number, m.payload)
	if !c.news.fits(body) || len(body) > c.cfg.MaxPacket*3/4 {
		c.metrics.Dropped++
		return
	}
	c.news.broadcasts.push(&change{body: body})
	c.gossipSoon()
}

// window remembers which of the newest 256 numbers it has seen; older ones count as seen.
type window struct {
	high uint64
	bits [4]uint64
}

// add reports whether a number is new.
func (w *window) add(number uint64) bool {
	const size = uint64(len(w.bits) * 64)
	switch {
	case number == 0, number+size <= w.high:
		return false
	case number > w.high:
		if number-w.high >= size {
			w.bits = [4]uint64{}
		} else {
			for n := w.high + 1; n <= number; n++ {
				w.bits[n/64%4] &^= 1 << (n % 64)
			}
		}
		w.high = number
	}
	word, bit := &w.bits[number/64%4], uint64(1)<<(number%64)
	if *word&bit != 0 {
		return false
	}
	*word |= bit
	return true
}

// appendMember appends a record of a member, in a state that may be worse than the known one.
func appendMember(b []byte, m *member, s membership.State, by string) []byte {
	b = append(b, kindRecord, byte(s))
	b = wire.AppendString(b, m.id())
	b = wire.AppendUvarint(b, uint64(m.inc))
	b = wire.AppendUint32(b, m.life)
	b = wire.AppendString(b, m.address())
	if s == membership.Suspect {
		b = wire.AppendString(b, by)
	}
	b = wire.AppendUvarint(b, uint64(m.metaSize))
	if m.metaSize <= inlineMeta {
		return append(b, m.meta()...)
	}
	sum := uint64(0)
	if m.ext != nil { // without an ext the sum is 0
		sum = m.ext.metaSum
	}
	return wire.AppendUint64(b, sum)
}

package broadcast

import (
	"math/bits"
	"time"

	"github.com/coterie-go/coterie"
)

// onData takes messages, from their sender or from another node that has them.
func (c *Core) onData(from int, m *message, payload []byte) {
	fresh := false
	for i := range m.batches {
		b := &m.batches[i]
		fresh = c.lose(b.origin, b.low-1) || fresh
		for _, it := range b.items {
			fresh = c.insert(b.origin, it, from) || fresh
		}
		if len(b.items) == 0 {
			c.acks.repeat(1<<b.origin, from)
		}
	}
	if fresh && c.cfg.Order != BestEffort {
		c.save(payload)
	}
	// The leader's decisions may wait behind its long messages. Only new messages count, because a deaf leader repeats old ones.
	if fresh && c.cfg.Order == Total && from == c.owner(c.agree.promised) && len(payload) >= maxChunk/4 {
		c.agree.suspectAt = time.Time{}
	}
}

// insert takes one message, and reports whether it is new.
func (c *Core) insert(origin int, it item, from int) bool {
	l := &c.ledgers[origin]
	own := origin == c.self
	if it.number <= l.base {
		if !own {
			c.metrics.Duplicates++
			c.acks.repeat(1<<origin, from)
		}
		return false
	}
	e := l.peek(it.number)
	if e != nil && e.held || it.number <= l.lost {
		c.acquire(origin, it.number, origin)
		c.acquire(origin, it.number, from)
		c.metrics.Duplicates++
		c.acks.repeat(1<<origin, from)
		return false
	}
	if !c.makeRoom(origin, it.number, len(it.body)+8*len(it.after)+overhead) {
		c.metrics.Refused++
		return false
	}
	e = l.at(it.number, c.know[origin])
	l.put(e, it, c.now)
	if !own {
		c.acquire(origin, it.number, origin) // it was saved before it was sent
		c.acquire(origin, it.number, from)
	}
	if c.cfg.Order == BestEffort {
		c.handOver(origin, it.number, e, 0)
		if !own { // the ledger keeps only the fact of the delivery
			l.strip(it.number, e)
			c.acks.repeat(1<<origin, origin)
		}
		return true
	}
	c.acks.change(origin)
	c.urge(origin, it.number, e)
	return true
}

// urge delivers a message at once where the order requires only that a majority has it.
func (c *Core) urge(origin int, number uint64, e *entry) {
	if c.cfg.Order == Reliable && !e.told && e.strong(c.majority) {
		c.handOver(origin, number, e, 0)
	}
}

// acquire notes that a node has a message.
func (c *Core) acquire(origin int, number uint64, node int) {
	e := c.ledgers[origin].peek(number)
	if e == nil || e.have&(1<<node) != 0 || !c.member(node) {
		return
	}
	e.have |= 1 << node
	c.urge(origin, number, e)
}

// lose records that other nodes have dropped the messages up to a number. It reports whether some of these have not
// come: they never will. Those that have come were delivered where they were dropped.
func (c *Core) lose(origin int, upTo uint64) bool {
	l := &c.ledgers[origin]
	if upTo <= l.lost || upTo <= l.got {
		return false
	}
	if c.cfg.Order == Reliable {
		for _, s := range l.absent(upTo) {
			c.miss(origin, s.first, s.last)
		}
	}
	for n := l.base + 1; n <= min(upTo, l.last()); n++ {
		if e := l.peek(n); e.held && !e.sure {
			e.sure = true
			c.urge(origin, n, e)
		}
	}
	l.lost = upTo
	if c.cfg.Order == BestEffort { // which gives no reasons
		l.dropTo(upTo)
	}
	l.settle(c.majority)
	c.acks.change(origin)
	return true
}

// onAck records which messages another node, or the disk of this one, has.
func (c *Core) onAck(from int, m *message) {
	p := &c.peer[from]
	progress := m.round > p.decided
	p.decided = max(p.decided, m.round)
	for _, s := range m.spans {
		l := &c.ledgers[s.origin]
		first := max(s.first, l.base+1)
		if s.first == 1 {
			if s.origin == c.self {
				c.onOwnAck(from, s.last)
			}
			first = max(first, c.know[s.origin][from]+1)
			if s.last > c.know[s.origin][from] {
				c.know[s.origin][from] = s.last
				p.origins[s.origin].advance(c.now, s.last)
				progress = true
			}
		}
		p.origins[s.origin].noteArrival(s.last)
		for n := first; n <= min(s.last, l.last()); n++ {
			c.acquire(s.origin, n, from)
		}
	}
	if from == c.self {
		return
	}
	if m.asks {
		c.acks.repeat(c.origins(), from)
		c.resendTo(from, true) // a gate has just opened, and has dropped the messages so far
	}
	if progress {
		c.helpOn(from)
	}
}

// sendNew saves this node's messages of the batch, a few at a time. It sends them to the nodes whose window has room.
func (c *Core) sendNew() {
	for c.sent < c.number {
		payload, last := c.encodeOwn(c.sent, c.number)
		if c.cfg.Order != BestEffort {
			c.save(payload)
		} else {
			for n := c.sent + 1; n <= last; n++ {
				c.acquire(c.self, n, c.self)
			}
		}
		for node := range c.peer {
			if c.peer[node].sent == c.sent && c.hasRoom(node) {
				c.sendOwn(node, payload, last)
			}
		}
		c.sent = last
	}
	for node := range c.peer {
		c.sendWaiting(node)
	}
}

// sendWaiting sends a node the own messages that have waited for room in its window.
func (c *Core) sendWaiting(node int) {
	p := &c.peer[node]
	p.inflight.AckedThrough(c.now, c.know[c.self][node])
	p.sent = max(p.sent, c.know[c.self][node], c.ledgers[c.self].base)
	for p.sent < c.sent && c.hasRoom(node) {
		payload, last := c.encodeOwn(p.sent, c.sent)
		c.sendOwn(node, payload, last)
	}
}

func (c *Core) hasRoom(node int) bool {
	return node != c.self && c.member(node) && c.peer[node].inflight.Room() > 0
}

func (c *Core) sendOwn(node int, payload []byte, last uint64) {
	p := &c.peer[node]
	if p.inflight.Messages() == 0 {
		p.origins[c.self].since = c.now
	}
	p.inflight.SentThrough(c.now, last, len(payload))
	p.sent = last
	c.out.Send(c.peers[node], payload)
}

// encodeOwn encodes this node's messages in a range of numbers, as many as one payload holds.
func (c *Core) encodeOwn(after, through uint64) (payload []byte, last uint64) {
	l := &c.ledgers[c.self]
	numbers := c.numbers[:0]
	size := 0
	for last = after; last < through; last++ {
		e := l.peek(last + 1)
		if len(numbers) > 0 && size+e.size() > maxChunk {
			break
		}
		size += e.size()
		numbers = append(numbers, last+1)
	}
	c.numbers = numbers
	return c.appendBatch(append(c.head(kindData, size+32), 1), c.low(c.self), c.self, numbers), last
}

// low is the first number of an origin that is still here, or that may yet come.
func (c *Core) low(origin int) uint64 { return c.ledgers[origin].base + 1 }

// dueAcks collects the acknowledgements that a batch must send. Each field has a bit for each node.
type dueAcks struct {
	changed uint64 // the origins of new messages; all nodes get their acknowledgement
	again   uint64 // the origins whose acknowledgement the nodes in againTo have missed
	againTo uint64
}

func (a *dueAcks) change(origin int) { a.changed |= 1 << origin }

// repeat acknowledges a set of origins once more, to a node that does not know that their messages are here.
func (a *dueAcks) repeat(origins uint64, to int) {
	a.again, a.againTo = a.again|origins, a.againTo|1<<to
}

// sendAcks acknowledges the messages that have come, to all nodes including this one. Only this node gets an
// acknowledgement of its own messages: to the other nodes the messages themselves are one. A node that sent messages
// which were here already gets an acknowledgement again.
func (c *Core) sendAcks() {
	if c.acks.changed != 0 && c.cfg.Order != BestEffort {
		c.out.Send(c.cfg.ID, c.encodeAck(c.acks.changed, false))
		if others := c.acks.changed &^ (1 << c.self); others != 0 {
			c.sendOthers(c.encodeAck(others, false), 0)
		}
	}
	c.acks.againTo &^= 1 << c.self
	if c.acks.againTo != 0 {
		ack := c.encodeAck(c.acks.again, false)
		for to := c.acks.againTo; to != 0; to &= to - 1 {
			c.out.Send(c.peers[bits.TrailingZeros64(to)], ack)
		}
	}
	if c.opened != 0 && c.cfg.Order != BestEffort {
		c.sendOthers(c.encodeAck(c.origins(), true), ^c.opened) // the gates have dropped all earlier ones
	}
	c.acks, c.opened = dueAcks{}, 0
}

// sendOthers sends to all nodes except this one and a given set.
func (c *Core) sendOthers(payload []byte, but uint64) {
	for i, id := range c.peers {
		if i != c.self && (c.all&^but)&(1<<i) != 0 {
			c.out.Send(id, payload)
		}
	}
}

// wake asks for the next Tick.
func (c *Core) wake() {
	for i := range c.peer {
		p := &c.peer[i]
		if i != c.self && c.member(i) && p.at.IsZero() && c.lacks(i) {
			p.at = c.now.Add(c.cfg.Resend)
		}
		c.out.Wake(p.at)
		c.out.Wake(c.probeDue(i))
	}
	if c.cfg.Order == Total {
		c.wakeAgree()
	}
}

var _ coterie.Core = (*Core)(nil)

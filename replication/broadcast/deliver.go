package broadcast

import "slices"

// deliver hands over the messages that are due, and has the deliveries recorded.
func (c *Core) deliver() {
	switch c.cfg.Order {
	case BestEffort, Reliable: // as soon as it is known
	case FIFO:
		for i := range c.ledgers {
			for c.deliverNext(i) {
			}
		}
	case Causal:
		for again := true; again; {
			again = false
			for i := range c.ledgers {
				for c.deliverNext(i) {
					again = true
				}
			}
		}
	case Total:
		c.walk()
	}
	if len(c.notes) > 0 {
		c.save(appendSpans(c.head(kindDone, 2+8*len(c.notes)), c.notes))
		c.notes = c.notes[:0]
	}
}

// deliverNext hands over an origin's next message, if a majority has it and all its predecessors were delivered.
func (c *Core) deliverNext(origin int) bool {
	l := &c.ledgers[origin]
	next := l.delivered + 1
	e := l.peek(next)
	switch {
	case e == nil || !e.held:
		if next > l.lost {
			return false
		}
		c.miss(origin, next, l.goneUntil(next))
	case next > l.ready || e.told || !c.follows(origin, e):
		return false
	default:
		c.handOver(origin, next, e, 0)
	}
	return true
}

// follows reports whether all predecessors of a message were delivered (Birman, Schiper and Stephenson 1991, §5, step
// 2).
func (c *Core) follows(origin int, e *entry) bool {
	for i, n := range e.after {
		if i != origin && c.ledgers[i].delivered < n {
			return false
		}
	}
	return true
}

// handOver delivers a message.
func (c *Core) handOver(origin int, number uint64, e *entry, position uint64) {
	l := &c.ledgers[origin]
	c.out.Emit(Delivered{From: c.peers[origin], Number: number, Payload: slices.Clip(e.body), Position: position})
	c.metrics.Delivered++
	e.told = true
	switch c.cfg.Order {
	case BestEffort:
		l.mark(number)
	case Reliable:
		if !c.cfg.Confirm {
			c.note(origin, number, number)
			l.mark(number)
		}
	default:
		c.passOn(origin, number)
	}
}

// passOn notes that a number, and all before it, were delivered or told as missed.
func (c *Core) passOn(origin int, number uint64) {
	l := &c.ledgers[origin]
	l.delivered = number
	if !c.cfg.Confirm && number > l.done {
		c.note(origin, l.done+1, number)
		l.markUpTo(number)
	}
}

// miss reports numbers that will never come.
func (c *Core) miss(origin int, first, last uint64) {
	c.out.Emit(Missed{From: c.peers[origin], First: first, Last: last})
	c.metrics.Missed += last - first + 1
	if c.cfg.Order > Reliable {
		c.passOn(origin, last)
	}
}

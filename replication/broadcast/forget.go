package broadcast

import "math/bits"

// forget drops the messages that every node has.
func (c *Core) forget() {
	for i := range c.ledgers {
		l := &c.ledgers[i]
		c.trim(i)
		popped := false
		for c.useless(i) && c.everywhere(i) {
			c.popFirst(l)
			popped = true
		}
		if !popped {
			continue
		}
		for node, known := range c.know[i] {
			if known >= l.shed {
				c.know[i][node] = max(known, l.base)
			}
		}
	}
	c.forgetRounds()
}

// useless reports whether this node itself has finished the first message of an origin.
func (c *Core) useless(origin int) bool {
	l := &c.ledgers[origin]
	if e := l.peek(l.base + 1); e != nil && e.held {
		return e.done
	}
	return l.gone(l.base+1) && (c.cfg.Order <= Reliable || l.done > l.base)
}

// everywhere reports whether no node needs the first message of an origin from this one.
func (c *Core) everywhere(origin int) bool {
	l := &c.ledgers[origin]
	e := l.peek(l.base + 1)
	return e == nil || !e.held || e.have == c.all || c.cfg.Order == BestEffort && origin != c.self
}

// popFirst drops the first message of an origin, or the run of messages that never came.
func (c *Core) popFirst(l *ledger) {
	if !l.gone(l.base + 1) {
		l.pop()
		return
	}
	end := l.goneUntil(l.base + 1)
	if c.cfg.Order > Reliable {
		end = min(end, l.done)
	}
	l.dropTo(end)
}

// limit is how many bytes of one origin's messages a node keeps.
func (c *Core) limit() int { return c.cfg.MaxBytes / len(c.cfg.Peers) }

// window is how many numbers of one origin may be here at a time: as many messages as limit allows, and at least 65,536.
func (c *Core) window() uint64 { return uint64(max(c.limit()/overhead, 1<<16)) }

// makeRoom reports whether there is room for a message. For this it drops the oldest messages that this node itself has
// finished, though others may not have them.
func (c *Core) makeRoom(origin int, number uint64, size int) bool {
	l := &c.ledgers[origin]
	// Messages after a gap get half of the space, so that they cannot keep out the messages that fill the gap.
	if number > l.got+1 && l.ahead+size > c.limit()/2 {
		return false
	}
	for l.bytes+size > c.limit() || number-l.base > c.window() {
		if !c.useless(origin) {
			return false
		}
		if e := l.peek(l.base + 1); e != nil && e.held {
			c.metrics.Forgotten++
			c.fallBehind(c.all &^ e.have)
		}
		c.popFirst(l)
		l.shed = l.base
	}
	return true
}

// fallBehind reports the nodes that lack messages that are being dropped, each once until it has caught up.
func (c *Core) fallBehind(lack uint64) {
	for lack &^= c.behind; lack != 0; lack &= lack - 1 {
		node := bits.TrailingZeros64(lack)
		c.behind |= 1 << node
		c.out.Emit(Behind{Peer: c.peers[node]})
	}
}

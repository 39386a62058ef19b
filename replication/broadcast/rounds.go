package broadcast

import "time"

func (a *agree) cut(round uint64) []uint64 {
	if round == a.base {
		return a.baseCut
	}
	return a.cuts[round-a.base-1]
}

func (a *agree) bytes() int { return len(a.cuts) * a.cutBytes() }

func (a *agree) cutBytes() int { return 8*len(a.baseCut) + 24 }

// full reports whether this node knows as many undelivered rounds as it may. Until it has delivered some, it takes no
// news of other rounds and leaves it to others to lead.
func (c *Core) full() bool {
	a := &c.agree
	return int(a.decided-a.walked)*a.cutBytes() > c.cfg.MaxBytes/4
}

// decide takes the cut of the next round. A cut never goes back, because its proposer knew the cut before.
func (c *Core) decide(cut []uint64) {
	a := &c.agree
	next := make([]uint64, len(cut))
	for i, n := range a.cut(a.decided) {
		next[i] = max(n, cut[i])
	}
	a.cuts = append(a.cuts, next)
	a.decided++
	a.proposal, a.failedElections = nil, 0
	a.suspectAt, a.askAt = time.Time{}, time.Time{}
	c.metrics.Rounds++
}

func (c *Core) onDecide(from int, m *message, payload []byte) {
	a := &c.agree
	if c.full() {
		return // it asks later
	}
	before, proposed := a.decided, a.proposal != nil
	for i, cut := range m.cuts {
		if m.round+uint64(i) == a.decided+1 {
			c.decide(cut)
		}
	}
	if a.decided > before {
		c.save(payload)
		if proposed {
			// A higher ballot has decided this round, perhaps otherwise: a next proposal under this one would tell those
			// that accepted the last that it was decided.
			c.follow()
		}
	}
	if m.last > a.decided {
		c.out.Send(c.peers[from], c.encodeBallot(kindNeed, a.decided))
	}
}

// maxDecide is the most rounds in one Decide.
const maxDecide = 256

// onNeed sends the rounds after those that another node knows.
func (c *Core) onNeed(from int, m *message) {
	a := &c.agree
	known := m.round
	if known >= a.decided || from == c.self {
		return
	}
	if known < a.base {
		c.out.Send(c.peers[from], c.encodeCut(kindJump, a.baseCut, a.base))
		known = a.base
	}
	if known < a.decided {
		cuts := a.cuts[known-a.base : min(a.decided, known+maxDecide)-a.base]
		c.out.Send(c.peers[from], c.encodeDecide(known+1, cuts))
	}
}

// onJump skips rounds that the others have dropped. This node cannot deliver the messages of these rounds any more,
// because it does not know their order.
func (c *Core) onJump(m *message, payload []byte) {
	if m.round <= c.agree.decided {
		return
	}
	c.save(payload)
	for i, n := range m.cuts[0] {
		l := &c.ledgers[i]
		if n > l.delivered {
			c.miss(i, l.delivered+1, n)
		}
		l.lost = max(l.lost, n)
		l.settle(c.majority)
		c.acks.change(i)
	}
	c.agree.jump(m.round, m.cuts[0])
	c.follow()
}

func (a *agree) jump(round uint64, cut []uint64) {
	a.base, a.decided, a.walked = round, round, round
	a.baseCut, a.cuts = cut, nil
}

// walk delivers the messages of the decided rounds, as far as they have come.
func (c *Core) walk() {
	a := &c.agree
	for a.walked < a.decided {
		from, to := a.cut(a.walked), a.cut(a.walked+1)
		position := uint64(0)
		for _, n := range from {
			position += n
		}
		for i := range c.ledgers {
			if !c.walkTo(i, to[i], position-from[i]) {
				return
			}
			position += to[i] - from[i]
		}
		a.walked++
	}
}

// walkTo delivers the messages of an origin up to a number, each at the position that is its number plus offset.
func (c *Core) walkTo(origin int, number, offset uint64) bool {
	l := &c.ledgers[origin]
	for l.delivered < number {
		next := l.delivered + 1
		if e := l.peek(next); e != nil && e.held {
			c.handOver(origin, next, e, next+offset)
		} else if next <= l.lost {
			c.miss(origin, next, min(l.goneUntil(next), number))
		} else {
			return false
		}
	}
	return true
}

// forgetRounds drops the rounds that every node knows, and the oldest ones if they are too many. A node that does not
// know a dropped round will miss its messages.
func (c *Core) forgetRounds() {
	a := &c.agree
	known := a.walked
	for i := range c.peer {
		if i != c.self && c.member(i) {
			known = min(known, c.peer[i].decided)
		}
	}
	for a.base < a.walked && (a.base < known || a.bytes() > c.cfg.MaxBytes/2) {
		for i, n := range a.cuts[0] {
			if c.ledgers[i].done < n {
				return
			}
		}
		for i := range c.peer {
			if i != c.self && c.member(i) && c.peer[i].decided <= a.base {
				c.fallBehind(1 << i)
			}
		}
		a.base++
		a.baseCut = a.cuts[0]
		a.cuts[0] = nil
		a.cuts = a.cuts[1:]
	}
}

func (c *Core) replayRounds(first uint64, cuts [][]uint64) {
	for i, cut := range cuts {
		if first+uint64(i) == c.agree.decided+1 {
			c.decide(cut)
		}
	}
}

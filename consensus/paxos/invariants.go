package paxos

import "fmt"

// checkInvariants panics if an invariant in Core's comment does not hold. It runs at the end of every input in tests and
// under the race detector.
// A node that went on could apply a value that is not chosen, or help to choose a second value.
func (c *Core) checkInvariants() {
	if !checked {
		return
	}
	d := &c.delivery
	if d.applied > d.emitted || d.emitted > c.chosen || c.chosen > max(c.log.last(), c.base.slot) || c.base.slot > c.chosen ||
		c.log.start > c.base.slot {
		panic(fmt.Sprintf("paxos: start %d, base %d, applied %d, emitted %d, chosen %d, last %d out of order",
			c.log.start, c.base.slot, d.applied, d.emitted, c.chosen, c.log.last()))
	}
	if l := c.lead; l != nil {
		if c.candidacy == nil || c.candidacy.ballot != c.promised {
			panic(fmt.Sprintf("paxos: leads, but promised %v", c.promised))
		}
		if l.next > c.chosen+uint64(c.cfg.Alpha)+1 || l.next <= c.chosen {
			panic(fmt.Sprintf("paxos: proposes %d with %d chosen", l.next, c.chosen))
		}
	}
	if n := c.log.last(); n > c.log.start {
		if s, _ := c.log.at(n); s.state == accepted && c.promised.Less(c.log.ballot(s.ballot)) {
			panic(fmt.Sprintf("paxos: slot %d accepted in %v, promised %v", n, c.log.ballot(s.ballot), c.promised))
		}
	}
	if d.pending < 0 || d.unapplied.Bytes < 0 {
		panic(fmt.Sprintf("paxos: %d bytes pending, %d unapplied", d.pending, d.unapplied.Bytes))
	}
}

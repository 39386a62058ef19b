package raft

import "fmt"

// checkInvariants panics if what Core's comment promises does not hold. It runs at the end of every input in tests and
// under the race detector.
func (c *Core) checkInvariants() {
	if !checked {
		return
	}
	if c.apply.applied > c.apply.emitted || c.apply.emitted > c.committed || c.committed > c.log.last() || c.base.index > c.committed ||
		c.log.start > max(c.base.index, c.apply.applied) {
		panic(fmt.Sprintf("raft: start %d, base %d, applied %d, emitted %d, committed %d, last %d out of order",
			c.log.start, c.base.index, c.apply.applied, c.apply.emitted, c.committed, c.log.last()))
	}
	if c.log.lastTerm() > c.term {
		panic(fmt.Sprintf("raft: log ends in term %d, the node is in %d", c.log.lastTerm(), c.term))
	}
	if (c.server.lead != nil) != (c.role == Leader) {
		panic(fmt.Sprintf("raft: %v with leadership %t", c.role, c.server.lead != nil))
	}
	if c.server.lead == nil {
		return
	}
	if c.vote != c.cfg.ID {
		panic(fmt.Sprintf("raft: leads term %d, but voted for %q", c.term, c.vote))
	}
	for _, p := range c.server.lead.peers.all {
		if p.match >= p.next || p.match > c.log.last() || p.next > c.log.last()+1 {
			panic(fmt.Sprintf("raft: peer %s: match %d, next %d, last %d", p.id, p.match, p.next, c.log.last()))
		}
	}
}

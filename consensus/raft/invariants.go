package raft

import "fmt"

// checkInvariants panics if what Core's comment promises does not hold. It runs at the end of every input in tests and
// under the race detector.
func (c *Core) checkInvariants() {
	if !checked {
		return
	}
	if c.state.apply.applied > c.state.apply.emitted || c.state.apply.emitted > c.state.committed || c.state.committed > c.state.log.last() || c.state.base.index > c.state.committed ||
		c.state.log.start > max(c.state.base.index, c.state.apply.applied) {
		panic(fmt.Sprintf("raft: start %d, base %d, applied %d, emitted %d, committed %d, last %d out of order",
			c.state.log.start, c.state.base.index, c.state.apply.applied, c.state.apply.emitted, c.state.committed, c.state.log.last()))
	}
	if c.state.log.lastTerm() > c.state.term {
		panic(fmt.Sprintf("raft: log ends in term %d, the node is in %d", c.state.log.lastTerm(), c.state.term))
	}
	if (c.server.lead != nil) != (c.state.role == Leader) {
		panic(fmt.Sprintf("raft: %v with leadership %t", c.state.role, c.server.lead != nil))
	}
	if c.server.lead == nil {
		return
	}
	if c.state.vote != c.state.cfg.ID {
		panic(fmt.Sprintf("raft: leads term %d, but voted for %q", c.state.term, c.state.vote))
	}
	for _, p := range c.server.lead.peers.all {
		if p.match >= p.next || p.match > c.state.log.last() || p.next > c.state.log.last()+1 {
			panic(fmt.Sprintf("raft: peer %s: match %d, next %d, last %d", p.id, p.match, p.next, c.state.log.last()))
		}
	}
}

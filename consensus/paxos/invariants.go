package paxos

import "fmt"

// checkInvariants panics if an invariant in Core's comment does not hold. It runs at the end of every input in tests and
// under the race detector.
// A node that went on could apply a value that is not chosen, or help to choose a second value.
func (c *Core) checkInvariants() {
	if !checked {
		return
	}
	st := c.state
	d := &st.delivery
	if d.applied > d.emitted || d.emitted > st.chosen || st.chosen > max(st.log.last(), st.base.slot) || st.base.slot > st.chosen ||
		st.log.start > st.base.slot {
		panic(fmt.Sprintf("paxos: start %d, base %d, applied %d, emitted %d, chosen %d, last %d out of order",
			st.log.start, st.base.slot, d.applied, d.emitted, st.chosen, st.log.last()))
	}
	if l := st.lead; l != nil {
		if st.candidacy == nil || st.candidacy.ballot != st.promised {
			panic(fmt.Sprintf("paxos: leads, but promised %v", st.promised))
		}
		if l.next > st.chosen+uint64(st.cfg.Alpha)+1 || l.next <= st.chosen {
			panic(fmt.Sprintf("paxos: proposes %d with %d chosen", l.next, st.chosen))
		}
	}
	if n := st.log.last(); n > st.log.start {
		if s, _ := st.log.at(n); s.state == accepted && st.promised.Less(st.log.ballot(s.ballot)) {
			panic(fmt.Sprintf("paxos: slot %d accepted in %v, promised %v", n, st.log.ballot(s.ballot), st.promised))
		}
	}
	if d.pending < 0 || d.unapplied.Bytes < 0 {
		panic(fmt.Sprintf("paxos: %d bytes pending, %d unapplied", d.pending, d.unapplied.Bytes))
	}
}

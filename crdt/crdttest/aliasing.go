package crdttest

import "bytes"

// checkAliasing checks that after a merge, changes of one side do not affect the other side, deltas or copies.
func (r *run) checkAliasing() {
	before := make([][]byte, 0, len(r.deltas)+len(r.states)+1)
	kept := append(append([]state(nil), r.deltas...), r.states...)
	into := r.suite.zero()
	for _, s := range kept {
		into.Merge(s)
	}
	into = into.Clone()
	other := join(into)
	kept = append(kept, into)
	for _, s := range kept {
		before = append(before, encode(r.t, s))
	}
	n := len(r.events)
	for i := range r.replicas {
		r.replicas[i].state = join(r.replicas[i].state, into)
	}
	for i := range 2 * len(r.suite.Ops) {
		op := r.suite.Ops[i%len(r.suite.Ops)]
		op.Do(&other, replicas[i%2], n+i)
		for at := range r.replicas {
			op.Do(&r.replicas[at].state, replicas[at], n+i)
		}
	}
	for i, s := range kept {
		if after := encode(r.t, s); !bytes.Equal(before[i], after) {
			r.t.Fatalf("a change of a state that merged it changed state %d: %x, was %x", i, after, before[i])
		}
	}
}

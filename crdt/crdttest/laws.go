package crdttest

import "pgregory.net/rapid"

// checkLaws checks the laws of a semilattice.
func (r *run) checkLaws() {
	pick := func(name string) state { return r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, name)] }
	a, b, c := pick("a"), pick("b"), pick("c")
	r.equal("a and a merged with a", a, join(a, a, a))
	r.equal("a merged with b, and b with a", join(a, b), join(b, a))
	r.equal("(a b) c and a (b c)", join(join(a, b), c), join(a, join(b, c)))
	r.equal("a b and (a b) a", join(a, b), join(a, b, a))
}

// checkDelivery checks that every way of delivering the deltas ends in the same state.
func (r *run) checkDelivery() {
	if len(r.deltas) == 0 {
		return
	}
	all := r.suite.zero()
	for i := range r.replicas {
		all.Merge(r.replicas[i].state)
	}
	late, group := r.suite.zero(), r.suite.zero()
	for i, n := range rapid.Permutation(indexes(len(r.deltas))).Draw(r.t, "order") {
		late.Merge(r.deltas[n])
		if i%3 == 0 {
			late.Merge(r.deltas[n]) // again
		}
		group.Merge(r.deltas[n])
	}
	r.equal("all states, and all deltas in any order", all, late)
	r.equal("all states, and all deltas as one group", all, join(group))
	lost := rapid.IntRange(0, len(r.deltas)-1).Draw(r.t, "lost")
	gap := r.suite.zero()
	for n, d := range r.deltas {
		if n != lost {
			gap.Merge(d)
		}
	}
	gap.Merge(r.deltas[lost])
	r.equal("all states, and all deltas with one repaired", all, gap)
	everything := make([]bool, len(r.events))
	for i := range everything {
		everything[i] = true
	}
	r.checkModel(&replica{all, everything})
}

func indexes(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// checkDiff checks, for a type with digests, that the difference has the same effect as the whole state.
func (r *run) checkDiff() {
	a := r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, "digested")]
	b := r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, "differing")]
	diff, err := b.diff(a)
	if diff == nil && err == nil {
		return
	}
	if err != nil {
		r.t.Fatalf("difference: %v", err)
	}
	r.equal("a merged with b, and with what it lacks of b", join(a, b), join(a, diff))
}

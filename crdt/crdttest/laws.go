package crdttest

import (
	"cmp"

	"pgregory.net/rapid"
)

// checkLaws checks the laws of a semilattice.
func (r *run) checkLaws() {
	pick := func(name string) state { return r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, name)] }
	if message := r.brokenLaw(pick("a"), pick("b"), pick("c")); message != "" {
		r.reject(message)
	}
}

// brokenLaw returns the message for the first law that three states break, or "".
func (r *run) brokenLaw(a, b, c state) string {
	const (
		loses         = "Merge into an empty state does not give the argument. Merge each field"
		notIdempotent = "Merge is not idempotent: a second merge of a state changes the result. Take a maximum or a union; do not add or append"
		notCommutes   = "Merge is not commutative, or the encoding shows the order of the merges. Break each tie by a fixed rule, and encode in sorted order"
		notAssociates = "Merge is not associative: (a b) c differs from a (b c). Choose each winner by one total order"
	)
	ab := join(a, b)
	return cmp.Or(
		r.compare(loses, a, join(a)),
		r.compare(notIdempotent, a, join(a, a, a)),
		r.compare(notCommutes, ab, join(b, a)),
		r.compare(notAssociates, join(ab, c), join(a, join(b, c))),
		r.compare(notIdempotent, ab, join(a, b, a)),
	)
}

// checkDelivery checks that every way of delivering the deltas ends in the same state.
func (r *run) checkDelivery() {
	const diverge = " differ from the merged states. Merge must be commutative and associative, also if earlier deltas are missing"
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
	r.equal("the deltas in another order"+diverge, all, late)
	r.equal("the deltas as one group"+diverge, all, join(group))
	lost := rapid.IntRange(0, len(r.deltas)-1).Draw(r.t, "lost")
	gap := r.suite.zero()
	for n, d := range r.deltas {
		if n != lost {
			gap.Merge(d)
		}
	}
	gap.Merge(r.deltas[lost])
	r.equal("the deltas with a late one"+diverge, all, gap)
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
	r.equal("Diff does not have the effect of the whole state. Return each change that the digest lacks", join(a, b), join(a, diff))
}

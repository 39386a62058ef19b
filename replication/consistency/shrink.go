package consistency

import (
	"context"
	"slices"
	"strings"
)

// Shrink judges as [Linearizable] does and reduces a violation to few operations that alone show it. No operation of
// Ops can be left out, and Reason is about them. An operation that is left out does not count as undone: a read without
// its write would then be a false violation. It may have happened in its time, with any response, or not at all. On
// registers with unique writes, a write is left out together with all its reads.
//
// When ctx is done first, the result holds the operations that are left at that moment.
func Shrink[S, In, Out any](ctx context.Context, h History[In, Out], m Model[S, In, Out]) (Result, error) {
	return judgeHistory(ctx, "linearizable", h, m, shrink)
}

// shrink is Shrink for a valid history, and a model with its defaults set.
func shrink[S, In, Out any](ctx context.Context, h History[In, Out], m *Model[S, In, Out]) finding {
	f := linearizable(ctx, h, m)
	if f.verdict != Violated {
		return f
	}
	all := f.withLater()
	var kept []int
	var reason string
	if units := clusters(h, all, m); units != nil {
		judge := func(keep []int) finding { return linearizableKey(ctx, h, narrow(keep), m) }
		kept = minimize(ctx, all, units, func(keep []int) bool { return judge(keep).verdict == Violated })
		reason = judge(kept).reason
	} else {
		violated := func(keep []int) bool {
			verdict, why := judgeEvenIf(ctx, h, keep, all, m)
			if verdict == Violated {
				reason = why
			}
			return verdict == Violated
		}
		// The later operations are left out from the start, because their own responses may rest on still later ones.
		kept = minimize(ctx, slices.Sorted(slices.Values(widen(f.ops))), nil, violated)
	}
	if reason != "" {
		f.reason = reason
	}
	slices.Sort(kept)
	f.ops = narrow(kept)
	return f
}

// shrinkWork bounds a check in Shrink, in operations looked at. A check that takes longer counts as no violation.
const shrinkWork = 1 << 20

// judgeEvenIf judges the kept operations, where each of the others happened in its time or not at all. It explains a violation.
func judgeEvenIf[S, In, Out any](ctx context.Context, h History[In, Out], keep, all []int, m *Model[S, In, Out]) (Verdict, string) {
	maybe := make([]bool, len(h))
	for _, i := range all {
		maybe[i] = true
	}
	for _, i := range keep {
		maybe[i] = false
	}
	ops := narrow(all)
	h.sortByCall(ops)
	s := newSearch(h, ops, m, maybe)
	s.memory = m.memory
	if verdict := s.run(ctx, shrinkWork/(len(s.at)+1)); verdict != Violated {
		return verdict, ""
	}
	return Violated, s.explain()
}

// clusters returns the groups that may be left out together on registers with unique writes: each write with its reads,
// and each read alone. It returns nil for other models.
func clusters[S, In, Out any](h History[In, Out], ops []int, m *Model[S, In, Out]) [][]int {
	if m.clusters == nil {
		return nil
	}
	return m.clusters(h, ops)
}

// registerClusters is Model.clusters of registers.
func registerClusters[V comparable](h History[Access[V], Answer[V]], ops []int) [][]int {
	of := make(map[version[V]]int)
	var units [][]int
	for _, i := range ops {
		op := &h[i]
		switch op.In.Kind {
		case Read:
			continue
		case Write:
		case CompareAndSet, Append:
			return nil
		}
		v := version[V]{op.In.Key, op.In.Value}
		if _, ok := of[v]; ok {
			return nil
		}
		of[v] = len(units)
		units = append(units, []int{i})
	}
	for _, i := range ops {
		op := &h[i]
		if op.In.Kind != Read {
			continue
		}
		if u, ok := of[version[V]{op.In.Key, op.Out.Value}]; ok && !op.Unknown {
			units[u] = append(units[u], i)
		}
		units = append(units, []int{i})
	}
	return units
}

// ShrinkBy returns the indices of few operations for which violated still reports true, as it must for all of h: it
// reports false if any one more is left out. See ShrinkAccesses for registers.
func ShrinkBy[In, Out any](ctx context.Context, h History[In, Out], violated func(History[In, Out]) bool) []int {
	return minimize(ctx, allOps(len(h)), nil, func(keep []int) bool { return violated(h.Pick(keep)) })
}

// ShrinkAccesses judges registers with unique writes by a check such as [Causal]. It reduces a violation to few
// operations that alone show it, as [Shrink] does. A write is left out together with all its reads, so that every
// remaining read has its write. Where writes are not unique, or there are other operations, nothing is left out.
func ShrinkAccesses[V comparable](ctx context.Context, h History[Access[V], Answer[V]], initial V, check Check[V]) (Result, error) {
	result, err := check(ctx, h, initial)
	if err != nil || result.Verdict != Violated || registerClusters(h, allOps(len(h))) == nil {
		return result, err
	}
	violated := func(keep []int) bool {
		r, err := check(ctx, only(h, keep), initial)
		if err != nil || r.Verdict != Violated {
			return false
		}
		result = r
		return true
	}
	all := allOps(len(h))
	if first := result.Ops; violated(first) { // the culprits are most of the way
		all = first
	}
	kept := minimize(ctx, all, registerClusters(h, all), violated)
	slices.Sort(kept)
	result.Ops = kept
	return result, nil
}

// fewTxns is the number of transactions from which ShrinkTxns leaves out the writers of values that were read.
const fewTxns = 50

// ShrinkTxns judges transactions by [ListAppend] or [ReadWrite]. Unless the history is strictly serializable, it finds
// few transactions that alone show the first anomaly, and no kind of anomaly that the whole history lacks. It returns
// the result about these transactions, and their indices. When ctx is done first, it returns the transactions that are
// left at that moment.
//
// The transactions include the writers of all values that they read, if ShrinkTxns finds such a group of fewer than
// 50. Otherwise the result ignores the values whose writers were left out, and [History.Pick] returns reads without
// their writes.
func ShrinkTxns(ctx context.Context, h TxnHistory,
	judge func(context.Context, TxnHistory) (TxnResult, error),
) (TxnResult, []int, error) {
	result, err := judge(ctx, h)
	if err != nil || len(result.Anomalies) == 0 {
		return result, nil, err
	}
	first, kinds := result.Anomalies[0], make(map[AnomalyKind]bool)
	for _, a := range result.Anomalies {
		kinds[a.Kind] = true
	}
	flow := newDataFlow(h)
	pick := flow.project
	shows := func(keep []int) bool {
		r, err := judge(ctx, pick(keep))
		return err == nil && len(r.Anomalies) > 0 && r.Anomalies[0].Kind == first.Kind &&
			!slices.ContainsFunc(r.Anomalies, func(a Anomaly) bool { return !kinds[a.Kind] }) // such as a read of a value whose write is dropped
	}
	kept := slices.Compact(slices.Sorted(slices.Values(first.Txns)))
	if !shows(kept) { // other transactions have read the order of the writes
		kept = allOps(len(h))
	}
	kept = minimize(ctx, kept, nil, shows)
	whole := flow.behind(kept)
	if !shows(whole) {
		whole = allOps(len(h))
	}
	if len(whole) < fewTxns {
		pick = h.Pick
		kept = minimize(ctx, whole, nil, shows)
	}
	some := make(TxnHistory, len(h)) // the others are empty and of unknown outcome, which says nothing
	for i := range h {
		some[i] = Operation[[]TxnOp, TxnOut]{Client: h[i].Client, Call: h[i].Call, Unknown: true}
	}
	for n, t := range pick(kept) {
		some[kept[n]] = t
	}
	// Linear in the history, so it may end after ctx.
	if result, err = judge(context.WithoutCancel(ctx), some); err != nil {
		return result, nil, err
	}
	return result, kept, nil
}

// only returns a history in which all other operations are reads of unknown outcome, which have no effect on the
// verdict. So every operation keeps its index.
func only[V comparable](h History[Access[V], Answer[V]], ops []int) History[Access[V], Answer[V]] {
	some := make(History[Access[V], Answer[V]], len(h))
	for i := range h {
		some[i] = Operation[Access[V], Answer[V]]{Client: h[i].Client, Call: h[i].Call, Unknown: true}
	}
	for _, i := range ops {
		some[i] = h[i]
	}
	return some
}

// allOps returns the numbers below n.
func allOps(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// minimize leaves out units of all as long as test holds for the rest: first many at once, then one by one. The
// algorithm is from Zeller and Hildebrandt 2002, without its complements: the last round makes the result minimal all
// the same. If units is nil, each operation is a unit.
func minimize(ctx context.Context, all []int, units [][]int, test func(keep []int) bool) []int {
	if units == nil {
		for _, i := range all {
			units = append(units, []int{i})
		}
	}
	keep := slices.Clone(all)
	for size := max(1, len(units)/2); ; {
		removed := false
		for at := 0; at < len(units) && ctx.Err() == nil; {
			chunk := units[at:min(at+size, len(units))]
			without := remove(keep, chunk)
			if len(without) == len(keep) || !test(without) {
				at += size
				continue
			}
			keep, removed = without, true
			units = slices.Delete(units, at, min(at+size, len(units)))
		}
		switch {
		case ctx.Err() != nil || size == 1 && !removed:
			return keep
		case size > 1:
			size /= 2
		}
	}
}

// remove returns keep without the members of units.
func remove(keep []int, units [][]int) []int {
	gone := make(map[int]bool)
	for _, unit := range units {
		for _, i := range unit {
			gone[i] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(keep), func(i int) bool { return gone[i] })
}

func narrow(ops []int) []int32 {
	n := make([]int32, len(ops))
	for i, op := range ops {
		n[i] = int32(op)
	}
	return n
}

func widen(ops []int32) (wide []int) {
	for _, op := range ops {
		wide = append(wide, int(op))
	}
	return wide
}

// Lines lists operations, one on a line, numbered by their indices.
func Lines[S, In, Out any](h History[In, Out], ops []int, m Model[S, In, Out]) string {
	model := m.withDefaults()
	var b strings.Builder
	for _, i := range ops {
		b.WriteString(line(h, i, model))
		b.WriteByte('\n')
	}
	return b.String()
}

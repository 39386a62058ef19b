package crdttest

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// exhaust checks the model for every history of three replicas and four operations. Before each operation, the replica
// may have merged any subset of the earlier operations, in causal order or not.
func exhaust(t *testing.T, s subject) {
	ops := min(len(s.Ops), 3)
	if s.Small > 0 {
		ops = min(s.Small, len(s.Ops))
	}
	testsize.CollectLess(t)
	x := &exhaustion{t: t, suite: s, ops: s.Ops[:ops], skip: 1}
	if testsize.Reduced() {
		x.skip = 31 // a part of them
	}
	x.descend(s.replicas(), nil, nil, 0)
	t.Logf("%d histories", x.histories)
}

type exhaustion struct {
	t               *testing.T
	suite           subject
	ops             []Op[state]
	histories, skip int
}

const depth = 4

func (x *exhaustion) descend(at [len(replicas)]replica, events []Event, deltas []state, used int) {
	n := len(events)
	if n == depth {
		if x.histories++; x.histories%x.skip == 0 {
			x.leaf(at, events, deltas)
		}
		return
	}
	// Replicas differ only in the order of their ids, so the first to act is always a.
	for by := range min(used+1, len(replicas)) {
		for mask := range 1 << n {
			if redundant(mask, at[by].merged) {
				continue
			}
			for _, op := range x.ops {
				next := at
				to := &next[by]
				to.state = at[by].state.Clone()
				to.merged = append([]bool(nil), at[by].merged...)
				for m := range n {
					if mask>>m&1 == 1 {
						to.state.Merge(deltas[m])
						mark(&to.merged, m)
					}
				}
				e := Event{n, replicas[by], op.Name, of(events, to.merged)}
				delta := op.Do(&to.state, replicas[by], n)
				mark(&to.merged, n)
				x.descend(next, append(events[:n:n], e), append(deltas[:n:n], delta), max(used, by+1))
			}
		}
	}
}

// redundant reports whether mask contains an event that was already merged.
func redundant(mask int, merged []bool) bool {
	for n, m := range merged {
		if m && mask>>n&1 == 1 {
			return true
		}
	}
	return false
}

func (x *exhaustion) leaf(at [len(replicas)]replica, events []Event, deltas []state) {
	x.t.Helper()
	for i := range at {
		x.checkModel(events, at[i].merged, at[i].state)
	}
	all := []bool{true, true, true, true}
	x.checkModel(events, all, join(at[0].state, at[1].state, at[2].state))
	x.checkModel(events, all, join(at[2].state, at[1].state, at[0].state))
	x.checkModel(events, all, join(deltas[3], deltas[1], deltas[2], deltas[0]))
}

func (x *exhaustion) checkModel(events []Event, merged []bool, state state) {
	x.t.Helper()
	if message := x.suite.againstModel(events, merged, state); message != "" {
		x.t.Fatal(message)
	}
}

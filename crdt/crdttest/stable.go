package crdttest

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// collector is a type that keeps data to handle concurrent events, and drops the data when these events are stable.
type collector interface {
	Stable(frontier clock.Vector) int
	Context() clock.DotSet
}

// collecting is a replica that collects, with a twin that has the same history and never collects.
type collecting struct {
	state, plain state
	stability    crdt.Stability
}

// stable checks a collector. Replicas operate, merge each other's states, and call Stable at random moments with their
// own frontier. A reader must never see a difference to replicas that never collect.
func stable(t *testing.T, s subject) {
	testsize.Checks(t, 300, 100_000)
	rapid.Check(t, func(t *rapid.T) {
		var all [len(replicas)]collecting
		for i := range all {
			all[i].state, all[i].plain = s.zero(), s.zero()
			for j, id := range replicas {
				if j != i {
					all[i].stability.Join(id)
				}
			}
		}
		merge := func(to, from int) {
			if to == from {
				return
			}
			all[to].state.Merge(all[from].state)
			all[to].plain.Merge(all[from].plain)
			all[to].stability.Ack(replicas[from], all[from].state.pointer().(collector).Context().Vector())
		}
		collect := func(at int) {
			c := all[at].state.pointer().(collector)
			c.Stable(all[at].stability.Frontier(c.Context().Vector()))
		}
		for n := range rapid.IntRange(1, 30).Draw(t, "steps") {
			at := rapid.IntRange(0, len(replicas)-1).Draw(t, "replica")
			switch what := rapid.IntRange(0, 9).Draw(t, "step"); {
			case what < 4:
				op := s.Ops[rapid.IntRange(0, len(s.Ops)-1).Draw(t, "op")]
				op.Do(&all[at].state, replicas[at], n)
				op.Do(&all[at].plain, replicas[at], n)
			case what < 8:
				merge(at, rapid.IntRange(0, len(replicas)-1).Draw(t, "from"))
			default:
				collect(at)
			}
			if s.valuesDiffer(all[at].state, all[at].plain) {
				t.Fatalf("Stable drops data that is still needed: after a collection the value of %s is %v, without one %v",
					replicas[at], s.Value(all[at].state), s.Value(all[at].plain))
			}
		}
		for range 3 {
			for i := range all {
				for j := range all {
					merge(i, j)
				}
			}
			for i := range all {
				collect(i)
			}
		}
		for i := range all {
			if a, b := encode(t, all[0].state), encode(t, all[i].state); !bytes.Equal(a, b) {
				t.Fatalf("after the last collection %s and %s differ: %v and %v\n%x\n%x", replicas[0], replicas[i],
					s.Value(all[0].state), s.Value(all[i].state), a, b)
			}
		}
	})
}

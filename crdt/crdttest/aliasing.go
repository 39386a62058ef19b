package crdttest

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

const (
	changesArgument = "Merge changes its argument. It must only read the argument"
	keepsArgument   = "Merge shares memory with its argument. Copy each map and slice that you take from the argument"
	shallowClone    = "Clone is shallow: it shares memory with the original. Copy each map and slice, also the nested ones"
)

// aliasing checks that Merge and Clone leave two independent states. It looks at changes and not at addresses, because
// states may share memory that nobody changes.
func aliasing(t *testing.T, s subject) {
	testsize.Checks(t, 200, 20_000)
	// Merge comes first, because the check of Clone also merges.
	rapid.Check(t, func(t *rapid.T) {
		x := &isolation{run: newRun(t, s)}
		x.grow(0, rapid.IntRange(0, 3).Draw(t, "operations of the receiver"))
		x.grow(1, rapid.IntRange(1, 6).Draw(t, "operations of the argument"))
		x.merge(0, 1)
		x.diverge(keepsArgument)
	})
	rapid.Check(t, func(t *rapid.T) {
		x := &isolation{run: newRun(t, s)}
		x.grow(0, rapid.IntRange(0, 6).Draw(t, "operations of the original"))
		x.replicas[1].state = x.replicas[0].state.Clone()
		x.equal("Clone drops a part of the state. Copy each field", x.replicas[0].state, x.replicas[1].state)
		x.diverge(shallowClone)
	})
}

// isolation is a history in which replicas 0 and 1 must not affect each other. Replica 2 supplies states to merge.
type isolation struct {
	*run
	operations int
}

// grow makes a number of operations at a replica.
func (x *isolation) grow(at, operations int) {
	for range operations {
		x.anyOp().Do(&x.replicas[at].state, replicas[at], x.operations)
		x.operations++
	}
}

func (x *isolation) merge(to, from int) {
	x.unchanged(changesArgument, from, func() { x.replicas[to].state.Merge(x.replicas[from].state) })
}

// diverge changes both replicas in random order. Two slices with one array differ only after both have grown.
func (x *isolation) diverge(mistake string) {
	for range 4 + 2*len(x.suite.Ops) {
		at := rapid.IntRange(0, 1).Draw(x.t, "replica")
		x.unchanged(mistake, 1-at, func() {
			if rapid.IntRange(0, 3).Draw(x.t, "step") < 3 {
				x.grow(at, 1)
				return
			}
			x.grow(2, 1)
			x.merge(at, 2)
		})
	}
}

// unchanged fails the test if an action changes the state of the watched replica.
func (x *isolation) unchanged(mistake string, watched int, action func()) {
	x.t.Helper()
	s := x.replicas[watched].state
	before := encode(x.t, s)
	action()
	if after := encode(x.t, s); !bytes.Equal(before, after) {
		requireOneEncoding(x.t, s)
		x.t.Fatalf("%s.\nA step of another replica changed the state of %s to %v\n%x before\n%x after",
			mistake, replicas[watched], x.suite.Value(s), before, after)
	}
}

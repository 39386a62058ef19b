// Package crdttest tests whether a state-based CRDT obeys the laws that make its replicas converge.
//
// Run takes a type, a few operations and a function that returns the visible value. It checks the following:
//   - Merge is idempotent, commutative and associative.
//   - A delta has the same effect as the whole state.
//   - Deltas that arrive late, twice, merged with others, or lost and repaired, lead to the same state.
//   - Encodings round-trip.
//   - If the type has its own UnmarshalJSON, a state comes back whole from encoding/json, or Marshal or Unmarshal fails.
//   - After a merge the two sides share no memory.
//
// With a model, Run also compares every state with its expected value. A model is the slow and obvious definition of
// the type by its causal history (Burckhardt et al., "Replicated Data Types: Specification, Verification, Optimality",
// 2014). Run does so for every history of three replicas and four operations, and for random longer ones.
//
// Some types have the methods Stable(clock.Vector) int and Context() clock.DotSet, as crdt.RWSet has. For these,
// replicas also collect at random moments, with the frontier of a crdt.Stability. A collection must not change any
// value.
//
// [RunHabits] has optional laws for assigned copies, missing deltas, and versions of a program with other fields.
//
// The types of package crdt pass these tests; use the package for your own types. It checks many cases, but it proves
// nothing.
package crdttest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// State is the constraint for a tested type: its pointer must merge, copy and encode. Equal states must have equal
// encodings.
type State[T any] interface {
	*T
	Merge(other T)
	Clone() T
	AppendBinary(b []byte) ([]byte, error)
	UnmarshalBinary(b []byte) error
}

// Op is one operation, with fixed arguments.
type Op[T any] struct {
	Name string
	// Do performs the operation at a replica and returns its delta. The number n is unique and grows with every
	// operation in a history. Types that need timestamps can build them from n and by.
	Do func(state *T, by coterie.NodeID, n int) (delta T)
}

// Event is one operation in a history.
type Event struct {
	N  int            // number in the order in which the operations were made, from 0
	By coterie.NodeID // the replica
	Op string         // its name
	// Past is the events that the replica had merged before this one. Deltas may arrive in any order. Past may
	// therefore contain an event without the past of that event.
	Past []Event
}

// Alive returns the events of a history that no other event has overwritten. An event overwrites another event if kills
// returns true and the other event was alive in its past. So it does not affect events that its replica did not know,
// or knew to be overwritten.
func Alive(history []Event, kills func(by, victim Event) bool) (alive []Event) {
	for _, victim := range history {
		if isAlive(history, victim, kills) {
			alive = append(alive, victim)
		}
	}
	return alive
}

func isAlive(history []Event, victim Event, kills func(by, victim Event) bool) bool {
	for _, e := range history {
		if e.N <= victim.N || !kills(e, victim) {
			continue
		}
		for _, p := range e.Past {
			if p.N == victim.N && isAlive(e.Past, victim, kills) {
				return false
			}
		}
	}
	return true
}

// Suite describes a type. Ops and Value are required.
type Suite[T any] struct {
	Ops []Op[T]
	// Value returns the value that a reader sees. Values are compared by reflect.DeepEqual.
	Value func(state T) any
	// Model returns the expected Value of a replica that has merged exactly these events, in any order. The events are
	// sorted by N. If Model is nil, values are not checked.
	Model func(history []Event) any
	// Small is the number of Ops, counted from the first, that the exhaustive test uses; default all, at most 3.
	Small int
}

var replicas = [...]coterie.NodeID{"a", "b", "c"}

// Run checks the laws. It makes at least 1,000 random checks. With COTERIE_SOAK=1 it makes 100,000, and under the race
// detector a tenth.
func Run[T any, P State[T]](t *testing.T, s Suite[T]) {
	t.Helper()
	runLaws(t, subjectOf[T, P](s))
}

func runLaws(t *testing.T, s subject) {
	t.Helper()
	t.Run("random", func(t *testing.T) {
		testsize.Checks(t, 1000, 100_000)
		rapid.Check(t, func(t *rapid.T) {
			r := newRun(t, s)
			r.play(rapid.IntRange(1, 12).Draw(t, "steps"))
			r.checkLaws()
			r.checkDelivery()
			r.checkEncoding()
			r.checkJSON()
			r.checkDiff()
		})
	})
	t.Run("aliasing", func(t *testing.T) {
		testsize.Checks(t, 200, 20_000)
		rapid.Check(t, func(t *rapid.T) {
			r := newRun(t, s)
			r.play(rapid.IntRange(1, 8).Draw(t, "steps"))
			r.checkAliasing()
		})
	})
	if _, ok := s.zero().pointer().(collector); ok {
		t.Run("stable", func(t *testing.T) { stable(t, s) })
	}
	if s.Model != nil {
		t.Run("exhaustive", func(t *testing.T) { exhaust(t, s) })
	}
}

// replica is a state with the events that it has merged.
type replica struct {
	state  state
	merged []bool
}

// tester is the common part of testing.T and rapid.T that this package needs.
type tester interface {
	Helper()
	Fatalf(format string, args ...any)
}

// run is one random history.
type run struct {
	t        *rapid.T
	suite    subject
	replicas [len(replicas)]replica
	events   []Event
	deltas   []state
	states   []state // copies of states and deltas at random moments
}

func newRun(t *rapid.T, s subject) *run { return &run{t: t, suite: s, replicas: s.replicas()} }

func (r *run) play(steps int) {
	for range steps {
		at := rapid.IntRange(0, len(replicas)-1).Draw(r.t, "replica")
		switch what := rapid.IntRange(0, 5).Draw(r.t, "step"); {
		case what < 3 || len(r.events) == 0:
			r.operate(at, rapid.IntRange(0, len(r.suite.Ops)-1).Draw(r.t, "op"))
		case what < 5:
			n := rapid.IntRange(0, len(r.events)-1).Draw(r.t, "delta")
			r.replicas[at].state.Merge(r.deltas[n])
			mark(&r.replicas[at].merged, n)
		default:
			from := rapid.IntRange(0, len(replicas)-1).Draw(r.t, "from")
			r.replicas[at].state.Merge(r.replicas[from].state)
			for n, merged := range r.replicas[from].merged {
				if merged {
					mark(&r.replicas[at].merged, n)
				}
			}
		}
		r.states = append(r.states, r.replicas[at].state.Clone())
		r.checkModel(&r.replicas[at])
	}
}

func mark(set *[]bool, n int) {
	for len(*set) <= n {
		*set = append(*set, false)
	}
	(*set)[n] = true
}

// operate makes one operation. It checks that the delta has the same effect on the previous state as the operation.
func (r *run) operate(at, op int) {
	n := len(r.events)
	to := &r.replicas[at]
	before := to.state.Clone()
	delta := r.suite.Ops[op].Do(&to.state, replicas[at], n)
	before.Merge(delta)
	r.equal("the state before merged with the delta, and the state after", before, to.state)
	r.events = append(r.events, Event{n, replicas[at], r.suite.Ops[op].Name, of(r.events, to.merged)})
	r.deltas = append(r.deltas, delta)
	r.states = append(r.states, delta.Clone())
	mark(&to.merged, n)
}

func (r *run) checkModel(at *replica) {
	r.t.Helper()
	if r.suite.Model == nil {
		return
	}
	checkModel(r.t, r.suite, r.events, at.merged, at.state)
}

func checkModel(t tester, s subject, events []Event, merged []bool, state state) {
	t.Helper()
	history := of(events, merged)
	if got, want := s.Value(state), s.Model(history); !reflect.DeepEqual(got, want) {
		t.Fatalf("the value is %v, by the model %v\n%s", got, want, describe(history))
	}
}

// of returns the merged events.
func of(events []Event, merged []bool) (history []Event) {
	for n, e := range events {
		if n < len(merged) && merged[n] {
			history = append(history, e)
		}
	}
	return history
}

func describe(history []Event) string {
	var b bytes.Buffer
	for _, e := range history {
		fmt.Fprintf(&b, "  %d: %s at %s, which had merged", e.N, e.Op, e.By)
		for _, p := range e.Past {
			fmt.Fprintf(&b, " %d", p.N)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func (r *run) equal(what string, a, b state) {
	r.t.Helper()
	if x, y := encode(r.t, a), encode(r.t, b); !bytes.Equal(x, y) {
		r.t.Fatalf("%s differ: %v and %v\n%x\n%x\n%s", what, r.suite.Value(a), r.suite.Value(b), x, y, describe(r.events))
	}
}

func encode(t tester, s state) []byte {
	t.Helper()
	b, err := s.AppendBinary(nil)
	if err != nil {
		t.Fatalf("encoding: %v", err)
	}
	return b
}

func join(states ...state) state {
	s := states[0].zero()
	for _, o := range states {
		s.Merge(o)
	}
	return s
}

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

// checkEncoding checks that a decoded state is equal to the encoded one and behaves in the same way.
func (r *run) checkEncoding() {
	a := r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, "encoded")]
	b := r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, "other")]
	wire := encode(r.t, a)
	read := r.suite.zero()
	if err := read.UnmarshalBinary(wire); err != nil {
		r.t.Fatalf("decoding what was encoded: %v", err)
	}
	for i := range wire {
		wire[i] ^= 0xff // the decoded state must not share memory with the input
	}
	r.equal("a state and what was decoded of its encoding", a, read)
	r.equal("merging a state and what was decoded of it", join(b, a), join(b, read))
	r.equal("merging into a state and into what was decoded", join(a, b), join(read, b))
}

// checkJSON checks that encoding/json loses nothing without an error.
func (r *run) checkJSON() {
	if !decodesJSON(reflect.TypeOf(r.suite.zero().pointer()).Elem()) {
		return
	}
	sent := r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, "as JSON")]
	got := r.suite.zero()
	if text, err := json.Marshal(sent.pointer()); err == nil && json.Unmarshal(text, got.pointer()) == nil {
		r.equal("a state and the state that encoding/json gave back without an error", sent, got)
	}
}

// decodesJSON reports whether the author of a type has given it an UnmarshalJSON. The method of an embedded field is not
// a promise about the whole type.
func decodesJSON(t reflect.Type) bool {
	has := func(t reflect.Type) bool {
		method := reflect.TypeFor[json.Unmarshaler]()
		return t.Implements(method) || reflect.PointerTo(t).Implements(method)
	}
	if t.Kind() == reflect.Struct {
		for field := range t.Fields() {
			if field.Anonymous && has(field.Type) {
				return false
			}
		}
	}
	return has(t)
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
		checkModel(x.t, x.suite, events, at[i].merged, at[i].state)
	}
	all := []bool{true, true, true, true}
	checkModel(x.t, x.suite, events, all, join(at[0].state, at[1].state, at[2].state))
	checkModel(x.t, x.suite, events, all, join(at[2].state, at[1].state, at[0].state))
	checkModel(x.t, x.suite, events, all, join(deltas[3], deltas[1], deltas[2], deltas[0]))
}

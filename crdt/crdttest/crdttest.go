// Package crdttest tests whether a state-based CRDT obeys the laws that make its replicas converge.
//
// Run takes a type, a few operations and a function that returns the visible value. Its message names the mistake and the
// remedy. It checks the following:
//   - Merge is idempotent, commutative and associative. It takes over all of its argument, and does not change it.
//   - A delta has the same effect as the whole state.
//   - Deltas that arrive late, twice, merged with others, or lost and repaired, lead to the same state.
//   - Equal states have equal encodings, and encodings round-trip. UnmarshalBinary keeps no memory of its input.
//   - An encoding drops nothing: a replica shows the same value whether it merges a state or the decoded state.
//   - If the type has its own UnmarshalJSON, a state comes back whole from encoding/json, or Marshal or Unmarshal fails.
//   - A clone is equal to its original. After Clone or Merge, a change of one side does not change the other side.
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
//
// # Mistakes that Run cannot see
//
//   - A register has no tie-break for equal timestamps. The number n is unique, so timestamps from n never tie. Add an Op
//     with a constant timestamp.
//   - An encoding drops a field that affects neither Value nor Merge. Let Value show the whole content, and not a random part.
//   - UnmarshalBinary keeps old state, or AppendBinary ignores its argument. Run decodes into zero values, and appends to nil.
//   - UnmarshalBinary accepts malformed input, or panics on it. Use a fuzz test.
//
// Only with a model, Run sees these mistakes:
//   - The replicas converge to a wrong value.
//   - An encoding loses only the order of the elements, or only data that Value returns behind an unexported pointer.
//   - A cache that Value reads is wrong, because UnmarshalBinary does not rebuild it or Merge does not drop it.
package crdttest

import (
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
	// Value returns the value that a reader sees, for any state, also an empty one. It is compared with the result of Model
	// by reflect.DeepEqual. Without a Model, it may be in any order, such as map order. Leave out local data, such as a cache.
	Value func(state T) any
	// Model returns the expected Value of a replica that has merged exactly these events, in any order. The events are
	// sorted by N. If Model is nil, values are compared only between replicas.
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
	// With shared memory, the other laws would compare a state with itself, or blame the wrong method.
	if !t.Run("aliasing", func(t *testing.T) { aliasing(t, s) }) {
		return
	}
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
	if _, ok := s.zero().pointer().(collector); ok {
		t.Run("stable", func(t *testing.T) { stable(t, s) })
	}
	if s.Model != nil {
		t.Run("exhaustive", func(t *testing.T) { exhaust(t, s) })
	}
}

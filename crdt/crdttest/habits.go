package crdttest

import (
	"bytes"
	"encoding"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// Habits selects the laws of [RunHabits] that apply only to some types. All fields are optional.
type Habits[T any] struct {
	// Shares demands that an assigned copy sees every change, unless the state was empty at the assignment.
	Shares bool
	// Relay stands for another version of the program, whose structs have other fields. It merges encoded states and deltas, and
	// returns its encoded state. That state must be equal to the same merge in this version.
	Relay func(received ...[]byte) ([]byte, error)
	// Total returns the value of a counter. While deltas are missing, the value must stay between the sum of all decreases and
	// the sum of all increases.
	Total func(state T) int64
	// Parts returns the values that a reader can take out of a state, as from a map. Each must come back from its encoding,
	// through the UnmarshalBinary of a pointer to its type.
	Parts func(state T) []encoding.BinaryMarshaler
}

// RunHabits checks that ordinary Go code and rolling deploys do not damage a type. [Run] does not demand these laws. It checks the
// laws that h selects, and always these two:
//   - After an assignment, the original sees the whole of each operation or merge of the copy, or none of it.
//   - A delta has the effect of its operation. If the type takes a callback, add an Op whose callback makes several changes.
func RunHabits[T any, P State[T]](t *testing.T, s Suite[T], h Habits[T]) {
	t.Helper()
	boxed := Habits[state]{Shares: h.Shares, Relay: h.Relay}
	if h.Total != nil {
		boxed.Total = func(s state) int64 { return h.Total(*unbox[T](s)) }
	}
	if h.Parts != nil {
		boxed.Parts = func(s state) []encoding.BinaryMarshaler { return h.Parts(*unbox[T](s)) }
	}
	runHabits(t, subjectOf[T, P](s), boxed)
}

func runHabits(t *testing.T, s subject, h Habits[state]) {
	t.Helper()
	law := func(name string, applies bool, check func(r *run)) {
		if !applies {
			return
		}
		t.Run(name, func(t *testing.T) {
			testsize.Checks(t, 200, 20_000)
			rapid.Check(t, func(t *rapid.T) {
				r := newRun(t, s)
				r.play(rapid.IntRange(1, 12).Draw(t, "steps"))
				check(r)
			})
		})
	}
	law("deltas", true, func(r *run) { r.checkDelivery() })
	law("copies", true, func(r *run) { r.checkCopies(h.Shares) })
	law("relay", h.Relay != nil, func(r *run) { r.checkRelay(h.Relay) })
	law("gaps", h.Total != nil, func(r *run) { r.checkGaps(h.Total) })
	law("parts", h.Parts != nil, func(r *run) { checkParts(r.t, h.Parts(r.anyState())) })
}

func (r *run) anyState() state {
	return r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, "state")]
}

func (r *run) anyOp() Op[state] {
	return r.suite.Ops[rapid.IntRange(0, len(r.suite.Ops)-1).Draw(r.t, "op")]
}

// same also compares the visible values, because an encoding may omit a damaged length or index.
func (r *run) same(a, b state) bool {
	return bytes.Equal(encode(r.t, a), encode(r.t, b)) && !r.suite.valuesDiffer(a, b)
}

// checkCopies changes each replica through an assigned copy.
func (r *run) checkCopies(shares bool) {
	for step := range 4 * len(replicas) {
		at := step % len(replicas)
		assigned := r.replicas[at].state
		original, before := assigned.assigned(), assigned.Clone()
		if rapid.Bool().Draw(r.t, "merges") {
			assigned.Merge(r.anyState())
		} else {
			r.anyOp().Do(&assigned, replicas[at], len(r.events)+step)
		}
		r.states = append(r.states, assigned.Clone())
		mayStay := !shares || r.same(before, r.suite.zero())
		if r.same(original, assigned) || (mayStay && r.same(original, before)) {
			continue
		}
		r.t.Fatalf("an assigned copy went from %v to %v, and the original is %v\n%s",
			r.suite.Value(before), r.suite.Value(assigned), r.suite.Value(original), describe(r.events))
	}
}

func (r *run) checkRelay(relay func(...[]byte) ([]byte, error)) {
	a, b, c := r.anyState(), r.anyState(), r.anyState()
	back := r.suite.zero()
	passed, err := relay(encode(r.t, a), encode(r.t, b), encode(r.t, c))
	if err == nil {
		err = back.UnmarshalBinary(passed)
	}
	if err != nil {
		r.t.Fatalf("relay: %v", err)
	}
	r.equal("a merge in the other version differs from a merge in this version. Pass unknown fields on", join(a, b, c), back)
}

// checkGaps gives a reader some of the deltas of one writer.
func (r *run) checkGaps(total func(state) int64) {
	writer, reader := r.suite.zero(), r.suite.zero()
	var least, most int64
	for n := range 8 {
		before := total(writer)
		delta := r.anyOp().Do(&writer, replicas[0], n)
		least += min(total(writer)-before, 0)
		most += max(total(writer)-before, 0)
		if rapid.Bool().Draw(r.t, "arrives") {
			reader.Merge(delta)
		}
		if got := total(reader); got < least || got > most {
			r.t.Fatalf("the decreases sum to %d and the increases to %d, but a replica with some of the deltas shows %d", least, most, got)
		}
	}
}

type codec interface {
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
}

func checkParts(t tester, parts []encoding.BinaryMarshaler) {
	for _, part := range parts {
		read, ok := reflect.TypeAssert[codec](reflect.New(reflect.Indirect(reflect.ValueOf(part)).Type()))
		if !ok {
			t.Fatalf("a part of type %T has no UnmarshalBinary", part)
		}
		sent, err := part.MarshalBinary()
		if err == nil {
			err = read.UnmarshalBinary(sent)
		}
		if err != nil {
			t.Fatalf("the part %v does not come back from its encoding: %v", part, err)
		}
		if again, err := read.MarshalBinary(); err != nil || !bytes.Equal(sent, again) {
			t.Fatalf("the part %v came back as %v, with the error %v", part, read, err)
		}
	}
}

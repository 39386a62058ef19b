package consistency

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"reflect"
)

// Model is the sequential specification of a data type: its behavior when operations come one at a time. S is the state
// of the data type, In is a request of a client, Out is the response. Step or Choices, and Init, are required; the rest
// makes checking faster and reports clearer. Its functions must be pure, and must not change the states that they
// receive.
//
// You may change the fields of a model of this package. After a change of Step, a check may need the general search,
// which is slower. A register with unique writes stays fast if your Step accepts its history. If your Step lets a read change the state, also set ReadOnly to nil.
// A check corrects ReadOnly only after it has seen such a read with a response.
type Model[S, In, Out any] struct {
	Name string // for reports

	// Init returns the state before the first operation.
	Init func() S

	// Step returns the state after the request in was answered with out, or false if the response is wrong. If the
	// outcome is unknown, out is nil, and any right response counts as given.
	Step func(state S, in In, out *Out) (next S, ok bool)

	// Choices replaces Step if a state may become one of several. It returns all of them, or none if the response is
	// wrong.
	Choices func(state S, in In, out *Out) []S

	// Equal compares states; by default ==, which S must then allow.
	Equal func(a, b S) bool

	// Hash, if set, makes it faster to distinguish many states that follow the same operations. Equal states have equal
	// hashes. A model without Equal has a Hash by default.
	Hash func(S) uint64

	// Key, if set, splits a history: operations on different keys do not touch each other, and each key has a state
	// of its own. It makes long histories cheap (Herlihy and Wing 1990, §3.1: linearizability is local).
	Key func(In) string

	// ReadOnly, if set, reports that in, having answered out, never changes a state. out is nil if unknown.
	ReadOnly func(in In, out *Out) bool

	// Describe, if set, says in a few words what an operation did. out is nil if unknown.
	Describe func(in In, out *Out) string

	// origin identifies the functions for which ReadOnly and the shortcuts below were written.
	origin origin

	// readsWrite is set when a changed Step has contradicted the built-in ReadOnly, which then reports false.
	readsWrite bool

	// decide, if set, judges the operations ops of one key by a faster way than search, unless it returns false.
	decide func(h History[In, Out], ops []int32, initial S) (finding, bool)

	// guess, if set, proposes an order of the operations ops of one key. Step checks it, so it suits a changed Step too.
	guess func(h History[In, Out], ops []int32) []int32

	// foresee, if set, changes a copy of the model for the search of the operations ops of one key. The Step of the
	// copy also rejects states from which the later responses of ops cannot come.
	foresee func(h History[In, Out], ops []int32, m *Model[S, In, Out])

	// last, if set, reports that no operation of the key changes a state any more.
	last func(S) bool

	// clusters, if set, lists the groups of ops that may be left out together: no remaining read returns a value whose
	// write was left out. It may return nil.
	clusters func(h History[In, Out], ops []int) [][]int

	// memory bounds what a search remembers, in bytes; default searchMemory.
	memory int

	// refute, if set, finds that a history is not sequential, without search, or returns false.
	refute func(ctx context.Context, h History[In, Out], initial S) (finding, bool)
}

// check returns an error that names the missing fields.
func (m *Model[S, In, Out]) check() error {
	switch {
	case m.Init == nil:
		return fmt.Errorf("consistency: model %q has no Init", m.Name)
	case (m.Step == nil) == (m.Choices == nil):
		return fmt.Errorf("consistency: model %q needs one of Step and Choices", m.Name)
	case m.Equal == nil && !reflect.TypeFor[S]().Comparable():
		return fmt.Errorf("consistency: model %q: states of type %v need Equal", m.Name, reflect.TypeFor[S]())
	}
	return nil
}

// withDefaults returns a copy for one check, with Equal, ReadOnly and Describe set.
func (m Model[S, In, Out]) withDefaults() *Model[S, In, Out] {
	m.adaptToChanges()
	if m.Equal == nil {
		m.Equal = func(a, b S) bool { return any(a) == any(b) }
		if m.Hash == nil {
			seed := maphash.MakeSeed()
			m.Hash = func(state S) uint64 { return maphash.Comparable(seed, any(state)) }
		}
	}
	m.memory = cmp.Or(m.memory, searchMemory)
	if m.ReadOnly == nil {
		m.ReadOnly = func(In, *Out) bool { return false }
	}
	if m.Describe == nil {
		m.Describe = func(in In, out *Out) string {
			if out == nil {
				return fmt.Sprintf("%v: ?", in)
			}
			return fmt.Sprintf("%v: %v", in, *out)
		}
	}
	return &m
}

// out returns the operation's response as Step takes it.
func (op *Operation[In, Out]) out() *Out {
	if op.Unknown {
		return nil
	}
	return &op.Out
}

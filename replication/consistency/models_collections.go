package consistency

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/coterie-go/coterie/internal/enum"
)

// SetKind is the kind of a [SetIn].
type SetKind uint8

// The kinds of SetIn.
const (
	SetContains SetKind = iota // answers whether the element is in
	SetAdd                     // answers whether it was not in before
	SetRemove                  // answers whether it was in before
	SetElements                // answers all elements
)

// String returns a name such as "contains".
func (s SetKind) String() string { return enum.Name(s, "contains", "add", "remove", "elements") }

// SetIn is a client's request to a set.
type SetIn[E cmp.Ordered] struct {
	Kind SetKind `json:"kind"`
	Elem E       `json:"elem,omitempty"`
}

// SetOut is the response of a set.
type SetOut[E cmp.Ordered] struct {
	OK    bool `json:"ok,omitempty"`
	Elems []E  `json:"elems,omitempty"` // the response to SetElements, in any order
}

// Set is a set; its state is sorted.
func Set[E cmp.Ordered]() Model[[]E, SetIn[E], SetOut[E]] {
	return builtIn(Model[[]E, SetIn[E], SetOut[E]]{
		Name:  "set",
		Init:  func() []E { return nil },
		Equal: slices.Equal[[]E],
		Hash:  hashList[E](),
		ReadOnly: func(in SetIn[E], out *SetOut[E]) bool {
			return in.Kind == SetContains || in.Kind == SetElements || out != nil && !out.OK
		},
		Describe: func(in SetIn[E], out *SetOut[E]) string {
			verb := [...]string{"contains", "add", "remove", "elements"}[min(in.Kind, SetElements)]
			switch {
			case in.Kind == SetElements && out == nil:
				return verb
			case in.Kind == SetElements:
				return fmt.Sprintf("%s = %v", verb, out.Elems)
			case out == nil:
				return fmt.Sprintf("%s %v", verb, in.Elem)
			}
			return fmt.Sprintf("%s %v = %v", verb, in.Elem, out.OK)
		},
		Step: func(state []E, in SetIn[E], out *SetOut[E]) ([]E, bool) {
			at, found := slices.BinarySearch(state, in.Elem)
			switch in.Kind {
			case SetContains:
				return state, out == nil || out.OK == found
			case SetAdd:
				if found {
					return state, out == nil || !out.OK
				}
				return slices.Insert(slices.Clone(state), at, in.Elem), out == nil || out.OK
			case SetRemove:
				if !found {
					return state, out == nil || !out.OK
				}
				return slices.Delete(slices.Clone(state), at, at+1), out == nil || out.OK
			case SetElements:
				return state, out == nil || slices.Equal(slices.Sorted(slices.Values(out.Elems)), state)
			}
			return state, false
		},
	})
}

// QueueIn is a client's request to a queue. It takes the oldest value out or, with Enqueue, adds Value.
type QueueIn[V comparable] struct {
	Enqueue bool `json:"enqueue,omitempty"`
	Value   V    `json:"value,omitempty"`
}

// QueueOut is the response of a queue to a dequeue. OK is false if the queue was empty. The response to an enqueue is
// ignored.
type QueueOut[V comparable] struct {
	Value V    `json:"value,omitempty"`
	OK    bool `json:"ok,omitempty"`
}

// Queue is a queue, first in, first out.
func Queue[V comparable]() Model[[]V, QueueIn[V], QueueOut[V]] {
	return builtIn(Model[[]V, QueueIn[V], QueueOut[V]]{
		Name:     "queue",
		Init:     func() []V { return nil },
		Equal:    slices.Equal[[]V],
		Hash:     hashList[V](),
		decide:   refuteQueue[V],
		foresee:  foreseeQueue[V],
		ReadOnly: func(in QueueIn[V], out *QueueOut[V]) bool { return !in.Enqueue && out != nil && !out.OK },
		Describe: func(in QueueIn[V], out *QueueOut[V]) string {
			switch {
			case in.Enqueue:
				return fmt.Sprintf("enqueue %v", in.Value)
			case out == nil:
				return "dequeue"
			case !out.OK:
				return "dequeue: empty"
			}
			return fmt.Sprintf("dequeue %v", out.Value)
		},
		Step: func(state []V, in QueueIn[V], out *QueueOut[V]) ([]V, bool) {
			switch {
			case in.Enqueue:
				return append(slices.Clip(state), in.Value), true
			case len(state) == 0:
				return state, out == nil || !out.OK
			case out != nil && (!out.OK || out.Value != state[0]):
				return state, false
			}
			return state[1:], true
		},
	})
}

// hashList returns a Model.Hash for states that are lists.
func hashList[V comparable]() func([]V) uint64 {
	seed := maphash.MakeSeed()
	return func(state []V) uint64 {
		var h maphash.Hash
		h.SetSeed(seed)
		for _, v := range state {
			maphash.WriteComparable(&h, v)
		}
		return h.Sum64()
	}
}

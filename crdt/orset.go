package crdt

import (
	"iter"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// ORSet is an observed-remove set in which an add wins over a concurrent remove. A remove deletes only the adds that
// its replica has seen. Papers: Bieniusa et al., "An Optimized Conflict-free Replicated Set", 2012; as a causal delta
// CRDT, Almeida, Shoker and Baquero, 2018, §7.4. It keeps no tombstones. A removed element leaves only numbers in the
// causal context, which has no gaps in the long run. When an element is added again, the new dot replaces the old
// ones.
//
// Adding, removing, and merging a delta take O(log n). A merge of two full states is one pass over both.
//
// The zero value is an empty set, ready to use. Call Clone to copy it. Concurrent reads are safe, but a write needs
// exclusive access.
type ORSet[E comparable] struct{ s *orset[E] }

type orset[E comparable] = keyed[E, E]

// singleORSet is a delta of one element, in one allocation.
type singleORSet[E comparable] struct {
	set orset[E]
	mem singleton[E]
}

func newORSet[E comparable]() *orset[E] {
	v := &singleORSet[E]{}
	v.set.kernel.live = v.mem.room.spare(v.mem.entries[:])
	return &v.set
}

func (s *ORSet[E]) init() *orset[E] {
	if s.s == nil {
		s.s = &orset[E]{}
	}
	return s.s
}

// Add adds e at replica id and returns the delta. Only the replica itself may use its id.
func (s *ORSet[E]) Add(id coterie.NodeID, e E) (delta ORSet[E]) {
	e = normal(e)
	set := s.init()
	if set.kernel.edit != nil { // needs no delta
		set.put(id, e, e, new(clock.DotSet))
		return delta
	}
	d := &singleORSet[E]{}
	dot := set.put(id, e, e, &d.set.kernel.seen)
	d.set.kernel.setSingle(dot, e, &d.mem)
	d.set.small = 1
	return ORSet[E]{&d.set}
}

// Remove removes e and returns the delta. The delta is empty if e is not in the set. An add that this replica has not
// seen survives.
func (s *ORSet[E]) Remove(e E) (delta ORSet[E]) {
	if s.s == nil {
		return delta
	}
	e = normal(e)
	var room [4]ref
	if refs := s.s.refs(room[:0], e); len(refs) > 0 {
		s.s.supersede(refs, &delta.init().kernel.seen)
	}
	return delta
}

// Clear removes every element and returns the delta.
func (s *ORSet[E]) Clear() (delta ORSet[E]) {
	if s.s == nil || s.s.kernel.count() == 0 {
		return delta
	}
	d := delta.init()
	d.kernel.seen = withDots(clock.DotSet{}, &s.s.kernel)
	s.s.kernel.ownContext()
	s.s.kernel.mergeRemovals(&d.kernel, s.s.removed)
	return delta
}

// Merge merges another replica's state or delta into s. It leaves o unchanged and shares no memory with it.
func (s *ORSet[E]) Merge(o ORSet[E]) {
	if o.s != nil && o.s != s.s {
		set := s.init()
		beforeMerge(set.kernel.base(), set, o.s, o.s.kernel.copyOf)
		set.join(o.s)
	}
}

// Contains reports whether e is in the set.
func (s ORSet[E]) Contains(e E) bool { return s.s != nil && s.s.has(normal(e)) }

// Len returns the number of elements.
func (s ORSet[E]) Len() int {
	if s.s == nil {
		return 0
	}
	return s.s.keys()
}

// All yields the elements in no particular order. The loop may change the set, as with a Go map.
func (s ORSet[E]) All() iter.Seq[E] {
	return func(yield func(E) bool) {
		if s.s != nil {
			s.s.allKeys(yield)
		}
	}
}

// Clone returns a copy that shares no memory with s.
func (s ORSet[E]) Clone() (c ORSet[E]) {
	if s.s != nil {
		c = s.wrap(s.s.clone())
	}
	return c
}

// Context returns a copy of the events that the set has seen.
func (s ORSet[E]) Context() clock.DotSet {
	if s.s == nil {
		return clock.DotSet{}
	}
	return s.s.kernel.seen.Clone()
}

// AppendBinary appends the encoding of s. Equal states have equal encodings. It returns an error if an element cannot
// be encoded.
func (s ORSet[E]) AppendBinary(b []byte) ([]byte, error) { return s.appendKind(b, kindORSet) }

// MarshalBinary returns the encoding of s.
func (s ORSet[E]) MarshalBinary() ([]byte, error) { return s.AppendBinary(nil) }

// UnmarshalBinary sets s from an encoding. It returns an error for malformed bytes and leaves s unchanged. For a newer
// format it returns a *coterie.FormatError.
func (s *ORSet[E]) UnmarshalBinary(b []byte) error { return s.unmarshalKind(b, kindORSet) }

func (s ORSet[E]) appendKind(b []byte, kind kind) ([]byte, error) {
	k := &s.init().kernel
	return appendKernel(b, kind, k, func(b []byte, d clock.Dot, e E) ([]byte, error) { return appendKey(b, e, k.forms.get(d)) })
}

func (s *ORSet[E]) unmarshalKind(b []byte, kind kind) error {
	k, err := readKernel(b, kind, receive[E])
	if err != nil {
		return err
	}
	s.s = &orset[E]{}
	s.s.setKernel(k)
	return nil
}

// MarshalJSON returns the elements as an array, for display: it omits the data that a merge needs.
func (s ORSet[E]) MarshalJSON() ([]byte, error) { return jsonArray(s.All()) }

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (s *ORSet[E]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(s) }

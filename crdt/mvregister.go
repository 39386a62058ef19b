package crdt

import (
	"encoding/json"
	"iter"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// MVRegister is a register that keeps all concurrently written values. A later write replaces the values that it has
// seen (Shapiro et al., 2011, §3.2.2; Almeida, Shoker and Baquero, 2018, §7.3). Use it if the application resolves
// conflicts itself.
//
// The zero value holds no value, ready to use. Call Clone to copy it. Concurrent reads are safe, but a write needs
// exclusive access.
type MVRegister[T any] struct{ s *kernel[T] }

func (s *MVRegister[T]) init() *kernel[T] {
	if s.s == nil {
		s.s = &kernel[T]{}
	}
	return s.s
}

// Set writes a value at replica id and returns the delta. It replaces the values that this replica has seen. Only the
// replica itself may use its id.
func (s *MVRegister[T]) Set(id coterie.NodeID, value T) (delta MVRegister[T]) {
	return s.replace(s.init().appendRefs(make([]ref, 0, 4)), id, kept(value))
}

// replace writes a value in the place of the dots old.
func (s MVRegister[T]) replace(old []ref, id coterie.NodeID, value T) (delta MVRegister[T]) {
	delta = s.remove(old)
	if dot, _ := s.s.add(id, value); s.s.edit == nil {
		delta.init().setSingle(dot, value, &singleton[T]{})
	}
	return delta
}

// Clear removes the values that this replica has seen and returns the delta.
func (s *MVRegister[T]) Clear() (delta MVRegister[T]) { return s.remove(s.kernel().appendRefs(nil)) }

func (s MVRegister[T]) remove(refs []ref) (delta MVRegister[T]) {
	if len(refs) > 0 {
		s.s.ownContext()
	}
	for _, r := range refs {
		if s.s.remove(r); s.s.edit == nil {
			delta.init().seen.Add(s.s.dot(r))
		}
	}
	return delta
}

// Merge merges another replica's state or delta into s.
func (s *MVRegister[T]) Merge(o MVRegister[T]) {
	if o.s != nil && o.s != s.s {
		k := s.init()
		k.beforeMerge(*s, o, o.s.copyOf)
		k.merge(o.s, nil, nil)
	}
}

// Values returns the values, in the order of the replicas that wrote them. There are none if none was written or all
// were cleared, and several after concurrent writes.
func (s MVRegister[T]) Values() []T {
	if s.s == nil {
		return nil
	}
	refs := s.s.appendRefs(nil)
	slices.SortFunc(refs, func(a, b ref) int { return s.s.dot(a).Compare(s.s.dot(b)) })
	values := make([]T, len(refs))
	for i, r := range refs {
		values[i], _ = s.s.get(r)
	}
	return values
}

// All yields the values in the order of Values.
func (s MVRegister[T]) All() iter.Seq[T] { return slices.Values(s.Values()) }

// Clone returns a copy that shares no memory with s, except memory inside the values.
func (s MVRegister[T]) Clone() (c MVRegister[T]) {
	if s.s != nil {
		*c.init() = s.s.clone()
	}
	return c
}

// Context returns a copy of the events that the register has seen.
func (s MVRegister[T]) Context() clock.DotSet {
	if s.s == nil {
		return clock.DotSet{}
	}
	return s.s.seen.Clone()
}

// AppendBinary appends the encoding of s. Equal states have equal encodings. It returns an error if a value cannot be
// encoded.
func (s MVRegister[T]) AppendBinary(b []byte) ([]byte, error) {
	k := s.s
	if k == nil {
		k = &kernel[T]{}
	}
	return appendKernel(b, kindMVRegister, k, appendElem[T])
}

// MarshalBinary returns the encoding of s.
func (s MVRegister[T]) MarshalBinary() ([]byte, error) { return s.AppendBinary(nil) }

// UnmarshalBinary sets s from an encoding. It returns an error for malformed bytes and leaves s unchanged. For a newer
// format it returns a *coterie.FormatError.
func (s *MVRegister[T]) UnmarshalBinary(b []byte) error {
	k, err := readKernel(b, kindMVRegister, receive[T])
	if err != nil {
		return err
	}
	s.s = &k
	return nil
}

// MarshalJSON returns the values as an array.
func (s MVRegister[T]) MarshalJSON() ([]byte, error) {
	values := s.Values()
	if values == nil {
		values = []T{}
	}
	return json.Marshal(values)
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (s *MVRegister[T]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(s) }

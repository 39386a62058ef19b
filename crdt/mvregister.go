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
type MVRegister[T any] struct{ s *register[T] }

// register is the store of an MVRegister.
type register[T any] struct{ kernel kernel[T] }

func newRegister[T any]() *register[T] {
	v := &struct {
		register register[T]
		mem      singleton[T]
	}{}
	v.register.kernel.live = v.mem.room.spare(v.mem.entries[:])
	return &v.register
}

func (s *MVRegister[T]) init() *register[T] {
	if s.s == nil {
		s.s = &register[T]{}
	}
	return s.s
}

// Set writes a value at replica id and returns the delta. It replaces the values that this replica has seen. Only the
// replica itself may use its id.
func (s *MVRegister[T]) Set(id coterie.NodeID, value T) (delta MVRegister[T]) {
	r := s.init()
	return r.replace(r.appendRefs(make([]ref, 0, 4)), id, kept(value))
}

// appendRefs appends the live dots.
func (s *register[T]) appendRefs(refs []ref) []ref {
	for r := range s.kernel.all {
		refs = append(refs, r)
	}
	return refs
}

// replace writes a value in the place of the dots old.
func (s *register[T]) replace(old []ref, id coterie.NodeID, value T) (delta MVRegister[T]) {
	delta = s.remove(old)
	if dot, _ := s.kernel.add(id, value); s.kernel.edit == nil {
		delta.init().kernel.setSingle(dot, value, &singleton[T]{})
	}
	return delta
}

// Clear removes the values that this replica has seen and returns the delta.
func (s *MVRegister[T]) Clear() (delta MVRegister[T]) {
	if s.s == nil {
		return delta
	}
	return s.s.remove(s.s.appendRefs(nil))
}

func (s *register[T]) remove(refs []ref) (delta MVRegister[T]) {
	if len(refs) > 0 {
		s.kernel.ownContext()
	}
	for _, r := range refs {
		s.kernel.remove(r)
		if s.kernel.edit == nil {
			delta.init().kernel.seen.Add(s.kernel.dot(r))
		}
	}
	return delta
}

// Merge merges another replica's state or delta into s.
func (s *MVRegister[T]) Merge(o MVRegister[T]) {
	if o.s != nil && o.s != s.s {
		r := s.init()
		beforeMerge(r.kernel.base(), r, o.s, o.s.kernel.copyOf)
		r.kernel.merge(&o.s.kernel, nil, nil)
	}
}

// Values returns the values, in the order of the replicas that wrote them. There are none if none was written or all
// were cleared, and several after concurrent writes.
func (s MVRegister[T]) Values() []T {
	if s.s == nil {
		return nil
	}
	refs := s.s.appendRefs(nil)
	slices.SortFunc(refs, func(a, b ref) int { return s.s.kernel.dot(a).Compare(s.s.kernel.dot(b)) })
	values := make([]T, len(refs))
	for i, r := range refs {
		values[i], _ = s.s.kernel.get(r)
	}
	return values
}

// All yields the values in the order of Values.
func (s MVRegister[T]) All() iter.Seq[T] { return slices.Values(s.Values()) }

// Clone returns a copy that shares no memory with s, except memory inside the values.
func (s MVRegister[T]) Clone() (c MVRegister[T]) {
	if s.s != nil {
		c = s.wrap(s.s.clone())
	}
	return c
}

// Context returns a copy of the events that the register has seen.
func (s MVRegister[T]) Context() clock.DotSet {
	if s.s == nil {
		return clock.DotSet{}
	}
	return s.s.kernel.seen.Clone()
}

// AppendBinary appends the encoding of s. Equal states have equal encodings. It returns an error if a value cannot be
// encoded.
func (s MVRegister[T]) AppendBinary(b []byte) ([]byte, error) {
	return s.init().appendKind(b, kindMVRegister)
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
	s.s = &register[T]{k}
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

func (s *register[T]) appendKind(b []byte, kind kind) ([]byte, error) {
	k := &s.kernel
	return appendKernel(b, kind, k, func(b []byte, d clock.Dot, v T) ([]byte, error) { return appendValue(b, v, k.forms.get(d)) })
}

func (s *register[T]) core() core { return &s.kernel }

func (s *register[T]) clone() store { return &register[T]{s.kernel.clone()} }

func (s *register[T]) adopt(d clock.Dot, from store) {
	k := &from.(*register[T]).kernel
	if _, v, found := k.at(d); found {
		s.kernel.insert(d, v)
		s.kernel.forms.set(d, k.forms.get(d))
	}
}

func (s *register[T]) discard(d clock.Dot) { s.kernel.drop(d) }

func (s *register[T]) appendDot(b []byte, d clock.Dot) ([]byte, error) {
	_, v, _ := s.kernel.at(d)
	return appendValue(b, v, s.kernel.forms.get(d))
}

func (s *register[T]) takeDot(d clock.Dot, b []byte) error {
	v, f, err := receive[T](b)
	if err == nil {
		s.kernel.insert(d, v)
		s.kernel.forms.set(d, f)
	}
	return err
}

func (s *register[T]) collect(stable, func(clock.Dot)) int { return 0 }

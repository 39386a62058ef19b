package crdt

import (
	"bytes"
	"iter"
	"maps"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
)

// GSet is a set that only grows (Shapiro et al., 2011, Specification 11).
//
// The zero value is an empty set, ready to use. Call Clone to copy it.
// Concurrent reads are safe, but a write needs exclusive access.
type GSet[E comparable] struct{ elems map[E]formSet }

// formSet has the forms of one element. The nil set stands for ownForm alone.
type formSet map[form]struct{}

// union adds the forms of o. The result may be s, but shares no memory with o.
func (s formSet) union(o formSet) formSet {
	if s == nil {
		s = formSet{ownForm: {}}
	}
	if o == nil {
		s[ownForm] = struct{}{}
	}
	maps.Copy(s, o)
	return s
}

// Add adds e and returns the delta.
func (s *GSet[E]) Add(e E) (delta GSet[E]) {
	e = normal(e)
	s.put(e, nil)
	delta.put(e, nil)
	return delta
}

func (s *GSet[E]) init() {
	if s.elems == nil {
		s.elems = make(map[E]formSet)
	}
}

func (s *GSet[E]) put(e E, forms formSet) {
	s.init()
	switch old, found := s.elems[e]; {
	case !found:
		s.elems[e] = maps.Clone(forms)
	case old != nil || forms != nil:
		s.elems[e] = old.union(forms)
	}
}

// variants yields each form of each element.
func (s GSet[E]) variants(yield func(variant[E], struct{}) bool) {
	for e, forms := range s.elems {
		if forms == nil && !yield(variant[E]{key: e}, struct{}{}) {
			return
		}
		for f := range forms {
			if !yield(variant[E]{e, f}, struct{}{}) {
				return
			}
		}
	}
}

// Contains reports whether e is in the set.
func (s GSet[E]) Contains(e E) bool {
	_, found := s.elems[normal(e)]
	return found
}

// Len returns the number of elements.
func (s GSet[E]) Len() int { return len(s.elems) }

// All yields the elements in no particular order. The loop may change the set, as with a Go map.
func (s GSet[E]) All() iter.Seq[E] { return maps.Keys(s.elems) }

// Merge merges another replica's state or delta into s. It leaves o unchanged and shares no memory with it.
func (s *GSet[E]) Merge(o GSet[E]) {
	for e, forms := range o.elems {
		s.put(e, forms)
	}
}

// Clone returns a copy that shares no memory with s.
func (s GSet[E]) Clone() GSet[E] {
	c := GSet[E]{maps.Clone(s.elems)}
	for e, forms := range s.elems {
		if forms != nil {
			c.elems[e] = maps.Clone(forms)
		}
	}
	return c
}

// AppendBinary appends the encoding of s. Equal states have equal encodings. It returns an error if an element cannot
// be encoded.
func (s GSet[E]) AppendBinary(b []byte) ([]byte, error) {
	return s.appendElems(appendHead(b, kindGSet))
}

func (s GSet[E]) appendElems(b []byte) ([]byte, error) {
	return appendSorted(b, s.variants, func(b []byte, e variant[E], _ struct{}) ([]byte, error) { return e.append(b) })
}

// MarshalBinary returns the encoding of s.
func (s GSet[E]) MarshalBinary() ([]byte, error) { return s.AppendBinary(nil) }

// UnmarshalBinary sets s from an encoding. It returns an error for malformed bytes and leaves s unchanged. For a newer
// format it returns a *coterie.FormatError.
func (s *GSet[E]) UnmarshalBinary(b []byte) error {
	r := wire.NewReader(b)
	if err := readHead(&r, kindGSet); err != nil {
		return err
	}
	read := readSet[E](&r)
	if err := r.Done(); err != nil {
		return decoded(kindGSet, err)
	}
	*s = read
	return nil
}

func readSet[E comparable](r *wire.Reader) (s GSet[E]) {
	readSorted(r, func(p []byte) error {
		e, f, err := receive[E](p)
		switch {
		case err != nil:
		case f == ownForm:
			s.put(e, nil)
		default:
			s.put(e, formSet{f: {}})
		}
		return err
	})
	return s
}

// MarshalJSON returns the elements as an array.
func (s GSet[E]) MarshalJSON() ([]byte, error) { return jsonArray(s.All()) }

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (s *GSet[E]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(s) }

// appendSorted appends the entries of a map, each with its length, in the order of their bytes.
func appendSorted[K, V any](b []byte, all iter.Seq2[K, V], enc func([]byte, K, V) ([]byte, error)) ([]byte, error) {
	var parts [][]byte
	var arena []byte
	for k, v := range all {
		start := len(arena)
		var err error
		if arena, err = enc(arena, k, v); err != nil {
			return b, err
		}
		parts = append(parts, arena[start:len(arena):len(arena)])
	}
	slices.SortFunc(parts, bytes.Compare)
	b = wire.AppendUvarint(b, uint64(len(parts)))
	for _, p := range parts {
		b = wire.AppendBytes(b, p)
	}
	return b, nil
}

// readSorted reads the output of appendSorted.
func readSorted(r *wire.Reader, take func(p []byte) error) {
	var last []byte
	for i := range r.Count(1) {
		p := r.Bytes()
		if r.Err() != nil {
			return
		}
		if i > 0 && bytes.Compare(last, p) >= 0 {
			r.Fail("entries out of order")
			return
		}
		if err := take(p); err != nil {
			r.Fail("%v", err)
			return
		}
		last = p
	}
}

// TwoPhaseSet is a set in which each element can be added and removed only once. A removed element never comes back
// (Shapiro et al., 2011, Specification 12). It stores every element forever, even removed ones, so use it for ids
// that occur only once.
//
// The zero value is an empty set, ready to use. Call Clone to copy it.
// Concurrent reads are safe, but a write needs exclusive access.
type TwoPhaseSet[E comparable] struct{ added, removed GSet[E] }

// pair follows each change. It gives both halves memory or none, so that an assigned copy never sees half of a merge.
func (s *TwoPhaseSet[E]) pair() {
	if s.added.elems != nil || s.removed.elems != nil {
		s.added.init()
		s.removed.init()
	}
}

// Add adds e and returns the delta. It has no effect on an element that was removed.
func (s *TwoPhaseSet[E]) Add(e E) (delta TwoPhaseSet[E]) {
	delta.added = s.added.Add(e)
	delta.pair()
	s.pair()
	return delta
}

// Remove removes e forever and returns the delta. The delta is empty if e is not in the set.
func (s *TwoPhaseSet[E]) Remove(e E) (delta TwoPhaseSet[E]) {
	if s.Contains(e) {
		e = normal(e)
		delta.removed.put(e, s.added.elems[e])
		delta.pair()
		s.removed.Merge(delta.removed)
	}
	return delta
}

// Contains reports whether e was added and not removed.
func (s TwoPhaseSet[E]) Contains(e E) bool { return s.added.Contains(e) && !s.removed.Contains(e) }

// Len returns the number of elements. It takes O(n).
func (s TwoPhaseSet[E]) Len() (n int) {
	for range s.All() {
		n++
	}
	return n
}

// All yields the elements in no particular order. The loop may change the set, as with a Go map.
func (s TwoPhaseSet[E]) All() iter.Seq[E] {
	return func(yield func(E) bool) {
		for e := range s.added.elems {
			if !s.removed.Contains(e) && !yield(e) {
				return
			}
		}
	}
}

// Merge merges another replica's state or delta into s. It leaves o unchanged and shares no memory with it.
func (s *TwoPhaseSet[E]) Merge(o TwoPhaseSet[E]) {
	s.added.Merge(o.added)
	s.removed.Merge(o.removed)
	s.pair()
}

// Clone returns a copy that shares no memory with s.
func (s TwoPhaseSet[E]) Clone() TwoPhaseSet[E] {
	return TwoPhaseSet[E]{s.added.Clone(), s.removed.Clone()}
}

// AppendBinary appends the encoding of s. Equal states have equal encodings. It returns an error if an element cannot
// be encoded.
func (s TwoPhaseSet[E]) AppendBinary(b []byte) ([]byte, error) {
	b, err := s.added.appendElems(appendHead(b, kindTwoPhaseSet))
	if err != nil {
		return b, err
	}
	return s.removed.appendElems(b)
}

// MarshalBinary returns the encoding of s.
func (s TwoPhaseSet[E]) MarshalBinary() ([]byte, error) { return s.AppendBinary(nil) }

// UnmarshalBinary sets s from an encoding. It returns an error for malformed bytes and leaves s unchanged. For a newer
// format it returns a *coterie.FormatError.
func (s *TwoPhaseSet[E]) UnmarshalBinary(b []byte) error {
	r := wire.NewReader(b)
	if err := readHead(&r, kindTwoPhaseSet); err != nil {
		return err
	}
	read := TwoPhaseSet[E]{added: readSet[E](&r)}
	read.removed = readSet[E](&r)
	read.pair()
	if err := r.Done(); err != nil {
		return decoded(kindTwoPhaseSet, err)
	}
	*s = read
	return nil
}

// MarshalJSON returns the elements as an array.
func (s TwoPhaseSet[E]) MarshalJSON() ([]byte, error) { return jsonArray(s.All()) }

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (s *TwoPhaseSet[E]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(s) }

// Package shared controls the memory that the library's values share. The copies of its Slice share their length as well
// as their elements.
//
// Two copies of a plain slice share only the elements. After an insertion through one copy, the other copy has lost its last
// element. Types that users copy by assignment must not do that.
package shared

import "slices"

// Slice behaves like a map under assignment. The zero value is empty, and its copies are independent.
type Slice[E any] struct {
	_        [0]func() // == would compare addresses, so it must not compile
	elements *[]E
}

// Make returns an empty Slice with room for n elements, or the zero value if n is 0.
func Make[E any](n int) Slice[E] {
	// Most deltas and versions have few elements. They get one allocation, as a plain slice would.
	switch {
	case n == 0:
		return Slice[E]{}
	case n == 1:
		m := new(withRoom[E, [1]E])
		m.elements = m.room[:0]
		return Slice[E]{elements: &m.elements}
	case n <= 4:
		m := new(withRoom[E, [4]E])
		m.elements = m.room[:0]
		return Slice[E]{elements: &m.elements}
	}
	return Slice[E]{elements: new(make([]E, 0, n))}
}

type withRoom[E, Array any] struct {
	elements []E
	room     Array
}

// IsZero reports whether s has no memory yet.
func (s Slice[E]) IsZero() bool { return s.elements == nil }

// Get returns the elements. The caller may change them in place.
func (s Slice[E]) Get() []E {
	if s.elements == nil {
		return nil
	}
	return *s.elements
}

// Resize sets the length to n, and returns the elements. The caller must overwrite the added elements, which may be stale.
func (s *Slice[E]) Resize(n int) []E {
	switch old := s.Get(); {
	case s.elements == nil && n == 0:
		return nil
	case s.elements == nil:
		*s = Make[E](n)
	case n > cap(old):
		*s.elements = slices.Grow(old, n-len(old))
		clear(old) // the first room outlives its use, and must not pin memory
	}
	*s.elements = (*s.elements)[:n]
	return *s.elements
}

// Insert inserts e at index i.
func (s *Slice[E]) Insert(i int, e E) {
	all := s.Resize(len(s.Get()) + 1)
	if i < len(all)-1 {
		copy(all[i+1:], all[i:])
	}
	all[i] = e
}

// Append adds e at the end.
func (s *Slice[E]) Append(e E) { s.Insert(len(s.Get()), e) }

// Clone returns a Slice with its own copy of the elements.
func (s Slice[E]) Clone() (c Slice[E]) {
	copy(c.Resize(len(s.Get())), s.Get())
	return c
}

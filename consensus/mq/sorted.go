package mq

import (
	"iter"
	"slices"
	"sort"
)

// rank is the key of a sorted map.
type rank struct{ major, minor uint64 }

func (r rank) less(o rank) bool { return r.major < o.major || r.major == o.major && r.minor < o.minor }

type pair[V any] struct {
	value V // first, because an empty last field would get padding
	rank
}

// chunkSize leaves space for the allocator's header in a size class of 256 pairs.
const chunkSize = 255

const fewPairs = 8

type chunk[V any] struct {
	pairs  []pair[V] // never empty
	shared bool      // a frozen copy reads the pairs: copy them before a write
}

// sorted is an ordered map in chunks, a B-tree with two levels. An entry needs no pointer and no allocation of its own. A
// frozen copy costs one step for each chunk. The zero value is empty.
//
// The writes are functions. Each package that uses a Store would compile methods again, for all seven types of values.
type sorted[V any] struct {
	chunks []chunk[V]
	len    int
}

// find returns the place of the first pair at or after a rank. If there is none, c is the number of chunks.
func (s *sorted[V]) find(r rank) (c, i int, found bool) {
	reaches := func(c int) bool {
		pairs := s.chunks[c].pairs
		return !pairs[len(pairs)-1].less(r)
	}
	if s.len == 0 || !reaches(len(s.chunks)-1) {
		return len(s.chunks), 0, false
	}
	c = sort.Search(len(s.chunks), reaches)
	pairs := s.chunks[c].pairs
	i = sort.Search(len(pairs), func(i int) bool { return !pairs[i].less(r) })
	return c, i, pairs[i].rank == r
}

func writable[V any](s *sorted[V], c int) []pair[V] {
	if s.chunks[c].shared {
		s.chunks[c] = chunk[V]{pairs: slices.Clone(s.chunks[c].pairs)}
	}
	return s.chunks[c].pairs
}

// get returns the value of a rank, or the zero value.
func (s *sorted[V]) get(r rank) (value V) {
	if c, i, found := s.find(r); found {
		return s.chunks[c].pairs[i].value
	}
	return value
}

// first returns the least pair, or the zero pair.
func (s *sorted[V]) first() pair[V] {
	if s.len == 0 {
		return pair[V]{}
	}
	return s.chunks[0].pairs[0]
}

// next returns the first pair at or after a rank, or the zero pair.
func (s *sorted[V]) next(r rank) pair[V] {
	if c, i, _ := s.find(r); c < len(s.chunks) {
		return s.chunks[c].pairs[i]
	}
	return pair[V]{}
}

func putSorted[V any](s *sorted[V], r rank, value V) {
	c, i, found := s.find(r)
	p := pair[V]{value, r}
	switch {
	case found:
		writable(s, c)[i] = p
		return
	case i == 0 && c > 0 && len(s.chunks[c-1].pairs) < chunkSize:
		s.chunks[c-1].pairs = append(writable(s, c-1), p)
	case c == len(s.chunks): // A rising sequence leaves full chunks behind.
		s.chunks = append(s.chunks, chunk[V]{pairs: append(make([]pair[V], 0, min(s.len, chunkSize)), p)})
	default:
		pairs := slices.Insert(writable(s, c), i, p)
		if half := len(pairs) / 2; len(pairs) > chunkSize {
			s.chunks = slices.Insert(s.chunks, c+1, chunk[V]{pairs: slices.Clone(pairs[half:])})
			pairs = slices.Clone(pairs[:half])
		}
		s.chunks[c].pairs = pairs
	}
	s.len++
}

func deleteSorted[V any](s *sorted[V], r rank) {
	c, i, found := s.find(r)
	if !found {
		return
	}
	s.len--
	pairs := writable(s, c)
	if c == 0 { // Most removals take the least pair.
		pairs = cut(pairs, i)
	} else if pairs = slices.Delete(pairs, i, i+1); len(pairs) < cap(pairs)/2 && c < len(s.chunks)-1 {
		pairs = slices.Clone(pairs)
	}
	if s.len == fewPairs { // The array may be far longer by now.
		pairs = slices.Clone(pairs)
	}
	switch s.chunks[c].pairs = pairs; {
	case s.len == 0 && cap(s.chunks) > 1:
		s.chunks = nil
	case len(pairs) == 0:
		s.chunks = cut(s.chunks, c)
	case !mergeChunk(s, c):
		mergeChunk(s, c+1)
	}
}

// mergeChunk joins a chunk to its predecessor if both are small, so that a few survivors do not hold many large arrays.
func mergeChunk[V any](s *sorted[V], c int) bool {
	if c == 0 || c == len(s.chunks) || len(s.chunks[c-1].pairs)+len(s.chunks[c].pairs) > chunkSize/2 {
		return false
	}
	s.chunks[c-1] = chunk[V]{pairs: slices.Concat(s.chunks[c-1].pairs, s.chunks[c].pairs)}
	s.chunks = cut(s.chunks, c)
	return true
}

// cut removes one element. It moves the shorter side, so the front of a long slice is cheap to remove.
func cut[T any](items []T, i int) []T {
	if i >= len(items)/2 {
		return slices.Delete(items, i, i+1)
	}
	copy(items[1:], items[:i])
	clear(items[:1])
	return items[1:]
}

// from yields the pairs at or after a rank. The map must not change meanwhile.
func (s *sorted[V]) from(r rank) iter.Seq[pair[V]] {
	return func(yield func(pair[V]) bool) {
		for c, i, _ := s.find(r); c < len(s.chunks); c, i = c+1, 0 {
			for _, p := range s.chunks[c].pairs[i:] {
				if !yield(p) {
					return
				}
			}
		}
	}
}

// countFrom returns the number of pairs at or after a rank.
func (s *sorted[V]) countFrom(r rank) (count int) {
	c, i, _ := s.find(r)
	for _, later := range s.chunks[c:] {
		count += len(later.pairs)
	}
	return count - i
}

// freeze returns a copy that another goroutine may read while the map changes.
func (s *sorted[V]) freeze() sorted[V] {
	for c := range s.chunks {
		s.chunks[c].shared = true
	}
	return sorted[V]{slices.Clone(s.chunks), s.len}
}

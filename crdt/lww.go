package crdt

import (
	"bytes"
	"encoding/json"
	"iter"
	"maps"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// stamped is a value with the time of its write. All last-writer-wins types consist of it. The field dead marks a
// deleted value.
type stamped[T any] struct {
	at    clock.Timestamp
	dead  bool
	value T
}

// told reports whether a clock can have issued the time. Decoders accept no other time.
func told(at clock.Timestamp) bool { return at.Time > 0 && at.Time <= clock.MaxTime }

// after reports whether s wins over o. The later write wins. If the times are equal, a deletion wins. Two values with
// the same time mean that a clock is broken. Then the value with the greater encoding wins, so that replicas still
// agree.
func (s *stamped[T]) after(o *stamped[T]) bool {
	switch c := s.at.Compare(o.at); {
	case c != 0:
		return c > 0
	case s.dead || o.dead:
		return s.dead && !o.dead
	}
	a, errA := appendElem(nil, s.value)
	b, errB := appendElem(nil, o.value)
	return errA == nil && errB == nil && bytes.Compare(a, b) > 0
}

// append appends time, node, state and value.
func (s *stamped[T]) append(b []byte) ([]byte, error) {
	b = wire.AppendString(wire.AppendUvarint(b, s.at.Time), s.at.Node)
	if s.dead {
		return append(b, 1), nil
	}
	return appendElem(append(b, 0), s.value)
}

// readStamped reads the output of append, to the end.
func readStamped[T any](r *wire.Reader) (s stamped[T]) {
	s.at.Time, s.at.Node = r.Uvarint(), coterie.NodeID(r.String())
	s.dead = r.Bool()
	switch p := r.Rest(); {
	case r.Err() != nil:
	case !told(s.at):
		r.Fail("time %d", s.at.Time)
	case s.dead && len(p) > 0:
		r.Fail("a value that was deleted")
	case !s.dead:
		var err error
		if s.value, err = readElem[T](p); err != nil {
			r.Fail("%v", err)
		}
	}
	return s
}

// LWWRegister holds the value with the latest write (Shapiro et al., 2011, Specification 8; Johnson and Thomas, RFC
// 677, 1975). If writes are concurrent, all but one are lost without notice. Use MVRegister if no write may be lost.
//
// Take the times from a clock.HLC, and pass all merged times to its Update. Then a write is later than all writes that
// its replica knew.
//
// The zero value holds nothing, ready to use. An assigned copy is independent. Several goroutines may read it at once,
// but a change excludes all other access.
type LWWRegister[T any] struct{ s stamped[T] }

// Set writes a value at a time and returns the delta. The delta is empty if the present value is later. It ignores
// times that no clock issues: 0, and times over clock.MaxTime.
func (r *LWWRegister[T]) Set(at clock.Timestamp, value T) (delta LWWRegister[T]) {
	written := stamped[T]{at: at, value: normal(value)}
	if !told(at) || !written.after(&r.s) {
		return delta
	}
	r.s = written
	return *r
}

// Get returns the value and the time of its write. The result found is false if there is no value.
func (r LWWRegister[T]) Get() (value T, at clock.Timestamp, found bool) {
	return r.s.value, r.s.at, !r.s.at.IsZero()
}

// Merge merges another replica's state or delta into r.
func (r *LWWRegister[T]) Merge(o LWWRegister[T]) {
	if o.s.after(&r.s) {
		r.s = o.s
	}
}

// Clone returns a copy that shares no memory with r, except memory inside the values.
func (r LWWRegister[T]) Clone() LWWRegister[T] { return r }

// AppendBinary appends the encoding of r. Equal states have equal encodings. It returns an error if a value cannot be
// encoded.
func (r LWWRegister[T]) AppendBinary(b []byte) ([]byte, error) {
	b = appendHead(b, kindLWWRegister)
	if r.s.at.IsZero() {
		return b, nil
	}
	return appendSized(b, r.s.append)
}

// MarshalBinary returns the encoding of r.
func (r LWWRegister[T]) MarshalBinary() ([]byte, error) { return r.AppendBinary(nil) }

// UnmarshalBinary sets r from an encoding. It returns an error for malformed bytes and leaves r as it was. A newer
// format gives a *coterie.FormatError.
func (r *LWWRegister[T]) UnmarshalBinary(b []byte) error {
	in := wire.NewReader(b)
	if err := readHead(&in, kindLWWRegister); err != nil {
		return err
	}
	var read stamped[T]
	if in.Len() > 0 {
		value := wire.NewReader(in.Bytes())
		read = readStamped[T](&value)
		if err := value.Done(); err != nil || read.dead {
			in.Fail("value: %v", err)
		}
	}
	if err := in.Done(); err != nil {
		return decoded(kindLWWRegister, err)
	}
	r.s = read
	return nil
}

// MarshalJSON returns the value, or null if there is none.
func (r LWWRegister[T]) MarshalJSON() ([]byte, error) {
	if r.s.at.IsZero() {
		return []byte("null"), nil
	}
	return json.Marshal(r.s.value)
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use UnmarshalBinary.
func (r *LWWRegister[T]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(r) }

// LWWMap is a map in which the last write or delete of each key wins. If operations on a key are concurrent, all but
// one are lost without notice. Use ORMap if no write may be lost.
//
// Take the times from a clock.HLC, and pass all merged times to its Update. A deleted key leaves its time as a
// tombstone, so that older writes that arrive later have no effect. Stable collects the tombstones.
//
// The zero value is an empty map, ready to use. An assigned copy shares memory with the original: use Clone to copy.
// Several goroutines may read it at once, but a change excludes all other access.
type LWWMap[K comparable, V any] struct {
	entries   map[K]stamped[V]
	dead      int             // how many entries are of deleted keys
	floor     clock.Timestamp // the latest deletion that was collected
	seen      clock.Vector    // for each node, its latest write that came here, lost ones included
	collected clock.Vector    // the frontier passed to Stable
}

// Put writes the value of a key at a time and returns the delta. The delta is empty if the present entry is later.
func (m *LWWMap[K, V]) Put(at clock.Timestamp, key K, value V) (delta LWWMap[K, V]) {
	return m.write(key, stamped[V]{at: at, value: normal(value)})
}

// Delete deletes a key at a time and returns the delta. The delta is empty if the present entry is later.
func (m *LWWMap[K, V]) Delete(at clock.Timestamp, key K) (delta LWWMap[K, V]) {
	return m.write(key, stamped[V]{at: at, dead: true})
}

func (m *LWWMap[K, V]) write(key K, s stamped[V]) (delta LWWMap[K, V]) {
	key = normal(key)
	// A time at or before a collected deletion comes from a clock that has not seen the merged times. Another replica
	// may still have that deletion and would ignore the write.
	if !told(s.at) || (!m.floor.IsZero() && s.at.Compare(m.floor) <= 0) || !m.take(key, s) {
		return delta
	}
	delta.take(key, s)
	return delta
}

// take sets the entry of a key if s wins over the present one.
func (m *LWWMap[K, V]) take(key K, s stamped[V]) bool {
	if m.seen.Get(s.at.Node) < s.at.Time {
		m.seen.Set(s.at.Node, s.at.Time)
	}
	old, found := m.entries[key]
	if found && !s.after(&old) {
		return false
	}
	if m.entries == nil {
		m.entries = make(map[K]stamped[V])
	}
	if found && old.dead {
		m.dead--
	}
	if s.dead {
		m.dead++
	}
	m.entries[key] = s
	return true
}

// Get returns the value of a key.
func (m LWWMap[K, V]) Get(key K) (value V, found bool) {
	s, found := m.entries[normal(key)]
	return s.value, found && !s.dead
}

// Time returns the time of the last write or deletion of a key.
func (m LWWMap[K, V]) Time(key K) (at clock.Timestamp, found bool) {
	s, found := m.entries[normal(key)]
	return s.at, found
}

// Len returns the number of keys.
func (m LWWMap[K, V]) Len() int { return len(m.entries) - m.dead }

// All yields the keys and values in no particular order. The map must not change during the iteration.
func (m LWWMap[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for key, s := range m.entries {
			if !s.dead && !yield(key, s.value) {
				return
			}
		}
	}
}

// Merge merges another replica's state or delta into m. It leaves o as it is and shares no memory with it, except
// memory inside the values.
func (m *LWWMap[K, V]) Merge(o LWWMap[K, V]) {
	for key, s := range o.entries {
		if _, found := m.entries[key]; !found && m.collected.Get(s.at.Node) >= s.at.Time {
			continue // an old copy: the write came, and was deleted, before the deletion was collected
		}
		m.take(key, s)
	}
	m.seen.Merge(o.seen)
}

// Stable collects the deletions that frontier covers, and returns their number. For this type a frontier contains
// times. If its entry for a node is n, it covers the node's writes at times up to n. Stability computes the frontier
// from the Context of each replica. This requires that the writes of each node reach the others in order and without
// gaps.
//
// Copies of older writes that are merged afterwards have no effect. An encoding does not contain this knowledge. So
// after UnmarshalBinary, do not merge a state that is older than the collection.
func (m *LWWMap[K, V]) Stable(frontier clock.Vector) (n int) {
	for key, s := range m.entries {
		if s.dead && frontier.Get(s.at.Node) >= s.at.Time {
			delete(m.entries, key)
			m.dead--
			n++
			if m.floor.Compare(s.at) < 0 {
				m.floor = s.at
			}
		}
	}
	if n > 0 {
		m.collected.Merge(frontier)
	}
	return n
}

// Context returns the time of the latest write of each node that has arrived here.
func (m LWWMap[K, V]) Context() clock.Vector { return m.seen.Clone() }

// Clone returns a copy that shares no memory with m, except memory inside the values.
func (m LWWMap[K, V]) Clone() LWWMap[K, V] {
	m.entries = maps.Clone(m.entries)
	m.seen, m.collected = m.seen.Clone(), m.collected.Clone()
	return m
}

// AppendBinary appends the encoding of m. Equal states have equal encodings. It returns an error if a key or value
// cannot be encoded.
func (m LWWMap[K, V]) AppendBinary(b []byte) ([]byte, error) { return m.appendKind(b, kindLWWMap) }

func (m LWWMap[K, V]) appendKind(b []byte, kind kind) ([]byte, error) {
	return appendSorted(appendHead(b, kind), maps.All(m.entries), func(b []byte, key K, s stamped[V]) ([]byte, error) {
		b, err := appendSized(b, func(b []byte) ([]byte, error) { return appendKey(b, key) })
		if err != nil {
			return b, err
		}
		return s.append(b)
	})
}

// MarshalBinary returns the encoding of m.
func (m LWWMap[K, V]) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// UnmarshalBinary sets m from an encoding. It returns an error for malformed bytes and leaves m as it was. A newer
// format gives a *coterie.FormatError.
func (m *LWWMap[K, V]) UnmarshalBinary(b []byte) error { return m.unmarshalKind(b, kindLWWMap) }

func (m *LWWMap[K, V]) unmarshalKind(b []byte, kind kind) error {
	r := wire.NewReader(b)
	if err := readHead(&r, kind); err != nil {
		return err
	}
	var read LWWMap[K, V]
	var last []byte
	readSorted(&r, func(p []byte) error {
		in := wire.NewReader(p)
		raw := in.Bytes()
		key, err := readElem[K](raw)
		s := readStamped[V](&in)
		if last != nil && bytes.Equal(raw, last) {
			in.Fail("a key twice")
		}
		last = raw
		if in.Err() == nil && err == nil {
			read.take(key, s) // two keys may be one time, once written in two zones: the later entry wins
		}
		if in.Err() != nil {
			return in.Err()
		}
		return err
	})
	if err := r.Done(); err != nil {
		return decoded(kind, err)
	}
	*m = read
	return nil
}

// MarshalJSON returns an object of the keys and values. Keys other than strings are written as a string that contains
// their JSON.
func (m LWWMap[K, V]) MarshalJSON() ([]byte, error) {
	return jsonObject(func(yield func(K, any) bool) {
		for key, v := range m.All() {
			if !yield(key, v) {
				return
			}
		}
	})
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use UnmarshalBinary.
func (m *LWWMap[K, V]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(m) }

// LWWSet is a set in which the last add or remove of each element wins (Shapiro et al., 2011, §3.3.3). It is an LWWMap
// without values.
//
// The zero value is an empty set, ready to use. An assigned copy shares memory with the original: use Clone to copy.
// Several goroutines may read it at once, but a change excludes all other access.
type LWWSet[E comparable] struct{ m LWWMap[E, struct{}] }

// Add adds e at a time and returns the delta. The delta is empty if a later operation on e is known.
func (s *LWWSet[E]) Add(at clock.Timestamp, e E) (delta LWWSet[E]) {
	return LWWSet[E]{s.m.Put(at, e, struct{}{})}
}

// Remove removes e at a time and returns the delta. The delta is empty if a later operation on e is known.
func (s *LWWSet[E]) Remove(at clock.Timestamp, e E) (delta LWWSet[E]) {
	return LWWSet[E]{s.m.Delete(at, e)}
}

// Contains reports whether e is in the set.
func (s LWWSet[E]) Contains(e E) bool {
	_, found := s.m.Get(e)
	return found
}

// Len returns the number of elements.
func (s LWWSet[E]) Len() int { return s.m.Len() }

// All yields the elements in no particular order. The set must not change during the iteration.
func (s LWWSet[E]) All() iter.Seq[E] {
	return func(yield func(E) bool) {
		for e := range s.m.All() {
			if !yield(e) {
				return
			}
		}
	}
}

// Merge merges another replica's state or delta into s. It leaves o as it is and shares no memory with it.
func (s *LWWSet[E]) Merge(o LWWSet[E]) { s.m.Merge(o.m) }

// Stable collects the removes that frontier covers, and returns their number; see LWWMap.Stable.
func (s *LWWSet[E]) Stable(frontier clock.Vector) int { return s.m.Stable(frontier) }

// Context returns the time of the latest add or remove of each node that has arrived here.
func (s LWWSet[E]) Context() clock.Vector { return s.m.Context() }

// Clone returns a copy that shares no memory with s.
func (s LWWSet[E]) Clone() LWWSet[E] { return LWWSet[E]{s.m.Clone()} }

// AppendBinary appends the encoding of s. Equal states have equal encodings. It returns an error if an element cannot
// be encoded.
func (s LWWSet[E]) AppendBinary(b []byte) ([]byte, error) { return s.m.appendKind(b, kindLWWSet) }

// MarshalBinary returns the encoding of s.
func (s LWWSet[E]) MarshalBinary() ([]byte, error) { return s.AppendBinary(nil) }

// UnmarshalBinary sets s from an encoding. It returns an error for malformed bytes and leaves s as it was. A newer
// format gives a *coterie.FormatError.
func (s *LWWSet[E]) UnmarshalBinary(b []byte) error { return s.m.unmarshalKind(b, kindLWWSet) }

// MarshalJSON returns the elements as an array.
func (s LWWSet[E]) MarshalJSON() ([]byte, error) { return jsonArray(s.All()) }

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use UnmarshalBinary.
func (s *LWWSet[E]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(s) }

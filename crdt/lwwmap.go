package crdt

import (
	"bytes"
	"iter"
	"maps"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt/internal/crdtview"
	"github.com/coterie-go/coterie/internal/wire"
)

// LWWMap is a map in which the last write or delete of each key wins. If operations on a key are concurrent, all but
// one are silently lost. Use ORMap if no write may be lost.
//
// Take the timestamps from [LWWMap.NextTime]. Then a write wins over all writes that its replica has seen:
//
//	delta := m.Put(m.NextTime("a", time.Now()), "color", "red")
//
// A [clock.HLC] also works, if you pass each merged timestamp to [clock.HLC.Update]. A deleted key leaves its time as a
// tombstone, so that older writes that arrive later have no effect. Stable collects the tombstones.
//
// Package gossip never collects them. For keys that come and go, use a map without tombstones, as in its [example of sessions].
//
// The zero value is an empty map, ready to use. Call Clone to copy it.
// Concurrent reads are safe, but a write needs exclusive access.
//
// [example of sessions]: https://pkg.go.dev/github.com/coterie-go/coterie/crdt/gossip#example-package-Sessions
type LWWMap[K comparable, V any] struct {
	_ [0]func() // == would compare addresses
	s *lwwmap[K, V]
}

type lwwmap[K comparable, V any] struct {
	entries   map[K]stamped[V]          // the latest write of each key
	variants  map[K]map[form]stamped[V] // the latest write of each form, for the keys that have arrived in another form
	dead      int                       // how many entries are of deleted keys
	floor     clock.Timestamp           // the latest deletion that was collected here
	last      lastDeletion[K]           // the latest deletion that was collected here or in a merged map, for the encoding
	seen      clock.Vector              // for each node, its latest write that came here, lost ones included
	latest    uint64                    // the greatest time in seen
	collected clock.Vector              // the frontier passed to Stable

	// hashes is nil, or has each variant. The zero Entry marks a write that is not hashed yet.
	hashes map[variant[K]]crdtview.Entry
}

func (m *LWWMap[K, V]) init() *lwwmap[K, V] {
	if m.s == nil {
		m.s = &lwwmap[K, V]{entries: make(map[K]stamped[V])}
	}
	return m.s
}

// entries returns nil for the zero value.
func (m LWWMap[K, V]) entries() map[K]stamped[V] {
	if m.s == nil {
		return nil
	}
	return m.s.entries
}

// writes yields the latest write of each variant of each key.
func (m LWWMap[K, V]) writes(yield func(variant[K], stamped[V]) bool) {
	for key, s := range m.entries() {
		forms := m.s.variants[key]
		if forms == nil && !yield(variant[K]{key: key}, s) {
			return
		}
		for f, s := range forms {
			if !yield(variant[K]{key, f}, s) {
				return
			}
		}
	}
}

// Put writes the value of a key with the given timestamp and returns the delta. The delta is empty if the current entry
// is later.
func (m *LWWMap[K, V]) Put(at clock.Timestamp, key K, value V) (delta LWWMap[K, V]) {
	return m.write(key, stamped[V]{at: at, value: kept(value)})
}

// Delete deletes a key with the given timestamp and returns the delta. The delta is empty if the current entry is later.
func (m *LWWMap[K, V]) Delete(at clock.Timestamp, key K) (delta LWWMap[K, V]) {
	return m.write(key, stamped[V]{at: at, dead: true})
}

func (m *LWWMap[K, V]) write(key K, s stamped[V]) (delta LWWMap[K, V]) {
	key = normal(key)
	// A time at or before a collected deletion comes from a clock that has not seen the merged times. Another replica
	// may still have that deletion and would ignore the write.
	if !validTime(s.at) || s.at.Compare(m.init().floor) <= 0 {
		return delta
	}
	if own := (variant[K]{key: key}); m.s.take(own, s) {
		delta.init().take(own, s)
	}
	if s.dead {
		for f := range m.s.variants[key] {
			if other := (variant[K]{key, f}); m.s.take(other, s) {
				delta.init().take(other, s)
			}
		}
	}
	return delta
}

// take records a write, and reports whether it wins over the current write of its variant.
func (m *lwwmap[K, V]) take(v variant[K], s stamped[V]) bool {
	if m.seen.Get(s.at.Node) < s.at.Time {
		m.seen.Set(s.at.Node, s.at.Time)
		m.latest = max(m.latest, s.at.Time)
	}
	if v.form == ownForm && m.variants[v.key] == nil {
		wins := m.show(v.key, s)
		if wins {
			m.invalidate(v)
		}
		return wins
	}
	forms := m.formsOf(v.key)
	if old := forms[v.form]; !s.after(&old) {
		return false
	}
	forms[v.form] = s
	m.invalidate(v)
	m.show(v.key, s)
	return true
}

// formsOf returns the variants of a key, and begins them at the first use.
func (m *lwwmap[K, V]) formsOf(key K) map[form]stamped[V] {
	if m.variants == nil {
		m.variants = make(map[K]map[form]stamped[V])
	}
	if m.variants[key] == nil {
		m.variants[key] = make(map[form]stamped[V])
		if own, found := m.entries[key]; found {
			m.variants[key][ownForm] = own
		}
	}
	return m.variants[key]
}

// show sets the entry of a key if s wins over the current one.
func (m *lwwmap[K, V]) show(key K, s stamped[V]) bool {
	old, found := m.entries[key]
	if found && !s.after(&old) {
		return false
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
	s, found := m.entries()[normal(key)]
	return s.value, found && !s.dead
}

// Time returns the time of the last write or deletion of a key.
func (m LWWMap[K, V]) Time(key K) (at clock.Timestamp, found bool) {
	s, found := m.entries()[normal(key)]
	return s.at, found
}

// Len returns the number of keys.
func (m LWWMap[K, V]) Len() int {
	if m.s == nil {
		return 0
	}
	return len(m.s.entries) - m.s.dead
}

// All yields the keys and values in no particular order. The loop may change the map, as with a Go map.
func (m LWWMap[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for key, s := range m.entries() {
			if !s.dead && !yield(key, s.value) {
				return
			}
		}
	}
}

// Merge merges another replica's state or delta into m. It leaves o unchanged and shares no memory with it, except
// memory inside the values.
func (m *LWWMap[K, V]) Merge(o LWWMap[K, V]) {
	if o.s == nil || o.s == m.s {
		return
	}
	m.init()
	for v, s := range o.writes {
		if _, found := m.s.entries[v.key]; !found && m.s.collected.Get(s.at.Node) >= s.at.Time {
			continue // an old copy: the write came, and was deleted, before the deletion was collected
		}
		m.s.take(v, s)
	}
	m.s.seen.Merge(o.s.seen)
	m.s.latest = max(m.s.latest, o.s.latest)
	m.s.last.merge(o.s.last)
}

// Context returns the time of the latest write of each node that has arrived here.
func (m LWWMap[K, V]) Context() clock.Vector {
	if m.s == nil {
		return clock.Vector{}
	}
	return m.s.seen.Clone()
}

// Clone returns a copy that shares no memory with m, except memory inside the values.
func (m LWWMap[K, V]) Clone() LWWMap[K, V] {
	if m.s == nil {
		return m
	}
	c := *m.s
	c.hashes = nil
	c.entries = maps.Clone(c.entries)
	c.variants = maps.Clone(c.variants)
	for key, forms := range c.variants {
		c.variants[key] = maps.Clone(forms)
	}
	c.seen, c.collected = c.seen.Clone(), c.collected.Clone()
	return LWWMap[K, V]{s: &c}
}

// AppendBinary appends the encoding of m. Equal states have equal encodings. It returns an error if a key or value
// cannot be encoded.
func (m LWWMap[K, V]) AppendBinary(b []byte) ([]byte, error) { return m.appendKind(b, kindLWWMap) }

func (m LWWMap[K, V]) appendKind(b []byte, kind kind) ([]byte, error) {
	return appendSorted(appendHead(b, kind), m.encodedWrites, appendWrite[K, V])
}

func appendWrite[K comparable, V any](b []byte, key variant[K], s stamped[V]) ([]byte, error) {
	b, err := appendSized(b, key.append)
	if err != nil {
		return b, err
	}
	return s.append(b)
}

// MarshalBinary returns the encoding of m.
func (m LWWMap[K, V]) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// UnmarshalBinary sets m from an encoding. It returns an error for malformed bytes and leaves m unchanged. For a newer
// format it returns a *coterie.FormatError.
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
		key, f, err := receive[K](raw)
		s := readStamped[V](&in)
		if last != nil && bytes.Equal(raw, last) {
			in.Fail("duplicate key")
		}
		last = raw
		if in.Err() == nil && err == nil {
			read.init().take(variant[K]{key, f}, s) // two keys may be one time, once written in two zones: the later entry wins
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
	return jsonObject(func(yield func(any, any) bool) {
		for key, v := range m.All() {
			if !yield(key, v) {
				return
			}
		}
	})
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (m *LWWMap[K, V]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(m) }

// LWWSet is a set in which the last add or remove of each element wins (Shapiro et al., 2011, §3.3.3). It is an LWWMap
// without values. Take the timestamps from [LWWSet.NextTime].
//
// The zero value is an empty set, ready to use. Call Clone to copy it.
// Concurrent reads are safe, but a write needs exclusive access.
type LWWSet[E comparable] struct{ m LWWMap[E, struct{}] }

// Add adds e with the given timestamp and returns the delta. The delta is empty if a later operation on e is known.
func (s *LWWSet[E]) Add(at clock.Timestamp, e E) (delta LWWSet[E]) {
	return LWWSet[E]{s.m.Put(at, e, struct{}{})}
}

// Remove removes e with the given timestamp and returns the delta. The delta is empty if a later operation on e is known.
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

// All yields the elements in no particular order. The loop may change the set, as with a Go map.
func (s LWWSet[E]) All() iter.Seq[E] {
	return func(yield func(E) bool) {
		for e := range s.m.All() {
			if !yield(e) {
				return
			}
		}
	}
}

// Merge merges another replica's state or delta into s. It leaves o unchanged and shares no memory with it.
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

// UnmarshalBinary sets s from an encoding. It returns an error for malformed bytes and leaves s unchanged. For a newer
// format it returns a *coterie.FormatError.
func (s *LWWSet[E]) UnmarshalBinary(b []byte) error { return s.m.unmarshalKind(b, kindLWWSet) }

// MarshalJSON returns the elements as an array.
func (s LWWSet[E]) MarshalJSON() ([]byte, error) { return jsonArray(s.All()) }

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (s *LWWSet[E]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(s) }

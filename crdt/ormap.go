package crdt

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"slices"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// ORMap is a map whose values are CRDTs themselves: ORMap[string, ORSet[string]], or a map of maps. Concurrent updates
// of one key are merged by the rules of the value's type. A remove deletes exactly the operations under the key that
// its replica has seen. Concurrent operations under the key survive (reset-remove; Almeida, Shoker and Baquero, 2018,
// §7.4.2). All values share the causal context of the map, so a removed key leaves no tombstone.
//
// The zero value is an empty map, ready to use. Call Clone to copy it.
// Concurrent reads are safe, but a write needs exclusive access.
type ORMap[K comparable, V Causal[V]] struct{ s *ormap[K, V] }

// ormap stores each live dot twice. The kernel has it with its key, to find the dots that a delta removes. The key's
// value has it with its payload. Invariant: a key has the same dots in the kernel and in its value, and every value has
// dots.
type ormap[K comparable, V Causal[V]] struct {
	kernel[K]
	values  map[K]V
	editing editing
}

func (m *ORMap[K, V]) init() *ormap[K, V] {
	if m.s == nil {
		m.s = &ormap[K, V]{values: make(map[K]V)}
	}
	return m.s
}

// Update calls change with the value of a key, and returns the map's delta. If the key is missing, the value is empty.
// The callback may make any number of changes through its pointer, and must not change the map itself:
//
//	delta := m.Update("k", func(v *crdt.ORSet[string]) crdt.ORSet[string] { v.Add(id, "x"); v.Add(id, "y"); return *v })
//
// Update ignores the callback's result. It records the changes to *v and builds the delta from them. Returning another
// value does not store that value.
//
// To replace the contents, call [ORSet.Clear] and then add the new elements. Other types have [MVRegister.Clear],
// [CausalCounter.Reset], Disable or Remove. Do not assign the zero value to *v and then add to it. That restarts the
// replica's operation numbers at 1, so it works for the replica's first write to the map and panics later.
//
// The callback may assign a modified Clone of the value, a modified copy from Get, or a zero value that stays empty. To
// copy the value of another key, or an unrelated value, add its elements. Each operation number identifies one
// operation under one key. Update panics if an assigned or merged value has a number that this replica already uses for
// another operation.
//
// A key exists while its value has data; an empty set and a disabled EWFlag have none. A record stays until Remove. A
// map of records, and a map inside a record, follow the rules of [Record.Edit], which forbid assignment. See [Edit].
func (m *ORMap[K, V]) Update(key K, change func(value *V) (delta V)) (delta ORMap[K, V]) {
	key = normal(key)
	s := m.init()
	v, found := s.values[key]
	if !found {
		v = v.fresh()
	}
	if s.edit != nil || m.nesting().record != nil {
		return deltaOf(*m, &s.kernel, s.gather(key, v, change))
	}
	changed := s.update(key, v, change)
	delta.init().seen = changed
	for d := range changed.All() {
		delta.adopt(d, *m)
	}
	return delta
}

// Remove removes a key and returns the delta. The delta is empty if the key is missing. Operations under the key
// survive if their replicas did not know of the removal.
func (m *ORMap[K, V]) Remove(key K) (delta ORMap[K, V]) {
	key = normal(key)
	if !m.Contains(key) {
		return delta
	}
	m.s.editing.reject()
	d := delta.init()
	for dot := range m.s.values[key].core().dots() {
		d.seen.Add(dot)
		m.s.drop(dot)
	}
	delete(m.s.values, key)
	return delta
}

// Merge merges another replica's state or delta into m. It leaves o unchanged and shares no memory with it, except
// memory inside the values.
func (m *ORMap[K, V]) Merge(o ORMap[K, V]) {
	if o.s == nil || o.s == m.s {
		return
	}
	s := m.init()
	s.editing.reject()
	s.beforeMerge(*m, o, o.s.copyOf)
	s.merge(&o.s.kernel, func(r ref, key K) {
		m.value(key).adopt(s.dot(r), o.s.values[key])
	}, func(r ref, key K) {
		s.discard(s.dot(r), key)
	})
}

// discard removes a dot from the value of its key.
func (s *ormap[K, V]) discard(d clock.Dot, key K) {
	v := s.values[key]
	if v.discard(d); v.core().empty() {
		delete(s.values, key)
	}
}

// tidy removes the value of a key without dots.
func (s *ormap[K, V]) tidy(key K) {
	if v, found := s.values[key]; found && v.core().empty() {
		delete(s.values, key)
	}
}

// Get returns a copy of the value of a key. Changing the copy does not affect the map; use Update for that.
//
// The copy can be encoded, but it has no record of removed elements, so replicas must merge whole maps. If you change a
// copy and merge it with other values, choose the replica id with care. It must be new to those values, or already
// occur in the copy.
func (m ORMap[K, V]) Get(key K) (value V, found bool) {
	if m.s == nil {
		return value, false
	}
	key = normal(key)
	v, found := m.s.values[key]
	if !found {
		return value, false
	}
	return m.copyOf(key, v), true
}

// copyOf copies a value. Only the copy of a document gets a context. Existing programs merge other copies, and a context
// would make such a merge remove dots.
func (m ORMap[K, V]) copyOf(key K, v V) V {
	v = v.Clone()
	if m.nesting().record != nil {
		return standalone(v)
	}
	*v.core().copiedKey() = hashKey(key)
	return v
}

// Contains reports whether the map has the key.
func (m ORMap[K, V]) Contains(key K) bool {
	if m.s == nil {
		return false
	}
	_, found := m.s.values[normal(key)]
	return found
}

// Len returns the number of keys.
func (m ORMap[K, V]) Len() int {
	if m.s == nil {
		return 0
	}
	return len(m.s.values)
}

// All yields the keys and copies of their values, in no particular order. The loop may change the map, as with a Go map.
func (m ORMap[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		if m.s == nil {
			return
		}
		for key, v := range m.s.values {
			if !yield(key, m.copyOf(key, v)) {
				return
			}
		}
	}
}

// Stable drops the data that its values keep to handle concurrent events that can no longer arrive, as RWSet.Stable
// does. It returns the number of dropped items.
//
// A key that has only tombstones is removed with them; for records see [Record]. If a collected element is added again,
// a replica that still has its tombstone shows it only after merging a state or Diff.
func (m ORMap[K, V]) Stable(frontier clock.Vector) int {
	if m.s == nil {
		return 0
	}
	return m.collect(stable{frontier, m.s.seen.Vector()}, nil)
}

func (m ORMap[K, V]) collect(at stable, gone func(clock.Dot)) (n int) {
	if m.s == nil {
		return 0
	}
	for key, v := range m.s.values {
		n += v.collect(at, func(d clock.Dot) {
			if gone != nil {
				gone(d)
			}
			m.s.drop(d)
		})
		m.s.tidy(key)
	}
	return n
}

// Clone returns a copy that shares no memory with m, except memory inside the values.
func (m ORMap[K, V]) Clone() (c ORMap[K, V]) {
	if m.s != nil {
		s := c.init()
		s.kernel = m.s.clone()
		for key, v := range m.s.values {
			s.values[key] = v.Clone()
		}
	}
	return c
}

// Context returns a copy of the events that the map has seen.
func (m ORMap[K, V]) Context() clock.DotSet {
	if m.s == nil {
		return clock.DotSet{}
	}
	return m.s.seen.Clone()
}

// AppendBinary appends the encoding of m. Equal states have equal encodings. It returns an error if a key or value
// cannot be encoded.
func (m ORMap[K, V]) AppendBinary(b []byte) ([]byte, error) {
	m.init()
	if m.nesting().record != nil {
		return appendDocument(b, m, &m.s.kernel)
	}
	k := &kernel[mapDot[K]]{seen: m.s.seen}
	for r, key := range m.s.all() {
		k.insert(m.s.dot(r), mapDot[K]{key, m.s.dot(r)})
	}
	return appendKernel(b, kindORMap, k, func(b []byte, p mapDot[K]) ([]byte, error) { return m.appendEntry(b, p.key, p.dot) })
}

// mapDot is a dot and its key, while they are encoded.
type mapDot[K comparable] struct {
	key K
	dot clock.Dot
}

// appendEntry appends a key with its length and the value's payload of one dot.
func (m ORMap[K, V]) appendEntry(b []byte, key K, d clock.Dot) ([]byte, error) {
	b, err := appendSized(b, variant[K]{key, m.s.forms.get(d)}.append)
	if err != nil {
		return b, err
	}
	return m.s.values[key].appendDot(b, d)
}

// MarshalBinary returns the encoding of m.
func (m ORMap[K, V]) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// UnmarshalBinary sets m from an encoding. It returns an error for malformed bytes and leaves m unchanged. For a newer
// format it returns a *coterie.FormatError.
func (m *ORMap[K, V]) UnmarshalBinary(b []byte) error {
	if m.nesting().record != nil {
		return readDocument(b, m)
	}
	raw, err := readKernel(b, kindORMap, func(p []byte) ([]byte, form, error) { return p, ownForm, nil })
	if err != nil {
		return err
	}
	var read ORMap[K, V]
	s := read.init()
	for r, p := range raw.all() {
		if err := read.takeDot(raw.dot(r), p); err != nil {
			return decoded(kindORMap, err)
		}
	}
	s.seen = raw.seen
	*m = read
	return nil
}

// MarshalJSON returns an object of the keys and values, for display: it omits the data that a merge needs. Keys other
// than strings are written as a string that contains their JSON.
func (m ORMap[K, V]) MarshalJSON() ([]byte, error) {
	if m.s == nil {
		return []byte("{}"), nil
	}
	return jsonObject(func(yield func(K, any) bool) {
		for key, v := range m.s.values {
			if !yield(key, v) {
				return
			}
		}
	})
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (m *ORMap[K, V]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(m) }

// jsonObject returns a JSON object, sorted by keys.
func jsonObject[K comparable](all iter.Seq2[K, any]) ([]byte, error) {
	var parts [][]byte
	for key, v := range all {
		name, err := json.Marshal(key)
		if err != nil {
			return nil, err
		}
		if len(name) == 0 || name[0] != '"' {
			name, _ = json.Marshal(string(name))
		}
		value, err := json.Marshal(v)
		if err != nil {
			return nil, err
		}
		parts = append(parts, fmt.Appendf(nil, "%s:%s", name, value))
	}
	slices.SortFunc(parts, bytes.Compare)
	return append(append([]byte{'{'}, bytes.Join(parts, []byte{','})...), '}'), nil
}

func (m ORMap[K, V]) fresh() ORMap[K, V] {
	v := &struct {
		ormap ormap[K, V]
		mem   singleton[K]
	}{}
	v.ormap.values = make(map[K]V)
	v.ormap.live = v.mem.spare(v.mem.entries[:])
	return ORMap[K, V]{&v.ormap}
}

func (m ORMap[K, V]) void() bool { return m.s == nil }

func (m ORMap[K, V]) adopt(d clock.Dot, from ORMap[K, V]) {
	_, key, found := from.s.at(d)
	if !found {
		return
	}
	m.value(key).adopt(d, from.s.values[key])
	m.s.insert(d, key)
	m.s.forms.set(d, from.s.forms.get(d))
}

// value returns the value of a key, or a new value if there is none.
func (m ORMap[K, V]) value(key K) V {
	v, found := m.s.values[key]
	if !found {
		v = v.fresh()
		m.s.values[key] = v
	}
	return v
}

func (m ORMap[K, V]) discard(d clock.Dot) {
	if r, key, found := m.s.at(d); found {
		m.s.discard(d, key)
		m.s.remove(r)
	}
}

func (m ORMap[K, V]) appendDot(b []byte, d clock.Dot) ([]byte, error) {
	_, key, _ := m.s.at(d)
	return m.appendEntry(b, key, d)
}

func (m ORMap[K, V]) takeDot(d clock.Dot, b []byte) error {
	r := wire.NewReader(b)
	p := r.Bytes()
	if err := r.Err(); err != nil {
		return err
	}
	key, f, err := receive[K](p)
	if err != nil {
		return err
	}
	if err := m.value(key).takeDot(d, r.Rest()); err != nil {
		m.s.tidy(key)
		return err
	}
	m.s.insert(d, key)
	m.s.forms.set(d, f)
	return nil
}

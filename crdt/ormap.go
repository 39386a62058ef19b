package crdt

import (
	"iter"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// ORMap is a map whose values are CRDTs themselves: ORMap[string, ORSet[string]], or a map of maps. Concurrent updates
// of one key are merged by the rules of the value's type. A remove deletes the operations under the key that
// its replica has seen. Concurrent operations under the key survive (reset-remove; Almeida, Shoker and Baquero, 2018,
// §7.4.2). All values share the causal context of the map, so a removed key leaves no tombstone.
//
// A [CausalCounter] is the exception: a concurrent Add also brings back the removed increments of its replica. So do not
// remove a counter that is in use, even when it reads 0. Subtract the value that you have read, as the example of
// CausalCounter does.
//
// The zero value is an empty map, ready to use. Call Clone to copy it.
// Concurrent reads are safe, but a write needs exclusive access.
type ORMap[K comparable, V Causal[V]] struct{ s *ormap[K] }

func (m *ORMap[K, V]) init() *ormap[K] {
	if m.s == nil {
		m.s = &ormap[K]{values: make(map[K]store), zero: *new(V)}
	}
	return m.s
}

// Update calls change with the value of a key, and returns the map's delta. If the key is missing, the value is empty.
// The callback may make any number of changes through its pointer, and must not change the map itself:
//
//	delta := m.Update("k", func(v *crdt.ORSet[string]) crdt.ORSet[string] { v.Add(id, "x"); v.Add(id, "y"); return *v })
//
// The callback may read the map's keys and values. It must not clone, encode or merge from the map, or call its Context,
// AppendDigest or Diff, because the change is half done. After a panic the changes by the value's methods stay, as if
// their delta was lost. An assignment to *v is dropped then.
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
	run := func(v store) store {
		value := (*new(V)).wrap(v)
		change(&value)
		return value.unwrap()
	}
	key = normal(key)
	s := m.init()
	v, found := s.values[key]
	if !found {
		v = s.zero.fresh()
	}
	switch {
	case s.kernel.edit != nil: // the enclosing value has the delta
		s.gather(key, v, run)
	case m.nesting().record != nil:
		delta = m.wrap(deltaOf(*m, s.gather(key, v, run)))
	default:
		changed := s.update(key, v, run)
		adoptAll(delta.init(), s, changed)
	}
	return delta
}

// Remove removes a key and returns the delta. The delta is empty if the key is missing. Operations under the key
// survive if their replicas did not know of the removal. A surviving [CausalCounter.Add] keeps its replica's whole sum.
func (m *ORMap[K, V]) Remove(key K) (delta ORMap[K, V]) {
	if m.Contains(key) {
		m.s.remove(normal(key), &delta.init().kernel.seen)
	}
	return delta
}

// Merge merges another replica's state or delta into m. It leaves o unchanged and shares no memory with it, except
// memory inside the values.
func (m *ORMap[K, V]) Merge(o ORMap[K, V]) {
	if o.s != nil && o.s != m.s {
		m.init().join(o.s)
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
	return value.wrap(m.s.copyOf(key, v)), true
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
			if !yield(key, (*new(V)).wrap(m.s.copyOf(key, v))) {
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
func (m ORMap[K, V]) Stable(frontier clock.Vector) int { return collectStable(m, frontier) }

// Clone returns a copy that shares no memory with m, except memory inside the values.
func (m ORMap[K, V]) Clone() (c ORMap[K, V]) {
	if m.s != nil {
		c = m.wrap(m.s.clone())
	}
	return c
}

// Context returns a copy of the events that the map has seen.
func (m ORMap[K, V]) Context() clock.DotSet {
	if m.s == nil {
		return clock.DotSet{}
	}
	return m.s.kernel.seen.Clone()
}

// AppendBinary appends the encoding of m. Equal states have equal encodings. It returns an error if a key or value
// cannot be encoded.
func (m ORMap[K, V]) AppendBinary(b []byte) ([]byte, error) {
	if m.nesting().record != nil {
		return appendDocument(b, m)
	}
	s := m.init()
	return appendKernel(b, kindORMap, &s.kernel, s.appendEntry)
}

// MarshalBinary returns the encoding of m.
func (m ORMap[K, V]) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// UnmarshalBinary sets m from an encoding. It returns an error for malformed bytes and leaves m unchanged. For a newer
// format it returns a *coterie.FormatError.
func (m *ORMap[K, V]) UnmarshalBinary(b []byte) error {
	read, err := readMap(b, *m)
	if err == nil {
		*m = m.wrap(read)
	}
	return err
}

// MarshalJSON returns an object of the keys and values, for display: it omits the data that a merge needs. Keys other
// than strings are written as a string that contains their JSON.
func (m ORMap[K, V]) MarshalJSON() ([]byte, error) {
	if m.s == nil {
		return []byte("{}"), nil
	}
	return jsonObject(func(yield func(any, any) bool) {
		for key, v := range m.s.values {
			if !yield(key, (*new(V)).wrap(v)) {
				return
			}
		}
	})
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (m *ORMap[K, V]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(m) }

// Package recent remembers the newest finished transactions, so that a node or a store recognises late messages and late work.
package recent

import (
	"iter"

	"github.com/coterie-go/coterie/txn"
)

// Map holds a value for each of the newest IDs. Set Limit before the first Put. A Map is not safe for concurrent use.
type Map[V any] struct {
	Limit  int
	values map[txn.ID]V
	order  []txn.ID // oldest first
}

// Get returns the value of an ID, or the zero value.
func (m *Map[V]) Get(id txn.ID) (value V, ok bool) {
	value, ok = m.values[id]
	return value, ok
}

// Has reports whether the ID has a value.
func (m *Map[V]) Has(id txn.ID) bool {
	_, ok := m.values[id]
	return ok
}

// Len returns the number of IDs.
func (m *Map[V]) Len() int { return len(m.order) }

// Put sets the value of an ID. A known ID keeps its age. Put returns the entry that it has dropped to make space, or zero values.
func (m *Map[V]) Put(id txn.ID, value V) (dropped txn.ID, was V) {
	if m.values == nil {
		m.values = make(map[txn.ID]V)
	}
	if !m.Has(id) {
		m.order = append(m.order, id)
	}
	m.values[id] = value
	if len(m.order) > m.Limit {
		dropped, was = m.order[0], m.values[m.order[0]]
		delete(m.values, dropped)
		m.order[0], m.order = "", m.order[1:]
	}
	return dropped, was
}

// All yields the entries, oldest first. The loop may Put known IDs.
func (m *Map[V]) All() iter.Seq2[txn.ID, V] {
	return func(yield func(txn.ID, V) bool) {
		for _, id := range m.order {
			if !yield(id, m.values[id]) {
				return
			}
		}
	}
}

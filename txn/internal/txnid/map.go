package txnid

import (
	"iter"
	"math/bits"

	"github.com/coterie-go/coterie/txn"
)

// Map is a map by IDs that [Make] returned. Ten IDs that differ only in the last digit share a page. Transactions
// come nearly in the order of their numbers, so most lookups find their page in the processor's cache, where a plain
// map would scatter them. The zero value is empty. A Map is not safe for concurrent use.
type Map[V any] struct {
	pages map[txn.ID]*page[V] // by the ID without its last digit; no page is empty
	len   int
}

type page[V any] struct {
	used   uint16 // a bit for each digit
	values [10]V
}

// split returns the key of an ID's page and the place in the page. The place is over 9 if the ID ends in no digit.
func split(id txn.ID) (key txn.ID, digit byte) {
	if id == "" {
		return "", 10
	}
	return id[:len(id)-1], id[len(id)-1] - '0'
}

// Len returns the number of IDs.
func (m *Map[V]) Len() int { return m.len }

// Get returns the value of an ID, or the zero value. The ID may be any string.
func (m *Map[V]) Get(id txn.ID) (value V) {
	key, digit := split(id)
	if p := m.pages[key]; p != nil && digit <= 9 {
		return p.values[digit]
	}
	return value
}

// Put sets the value of an ID. It panics if the ID does not end in a digit.
func (m *Map[V]) Put(id txn.ID, value V) {
	key, digit := split(id)
	p := m.pages[key]
	if p == nil {
		if m.pages == nil {
			m.pages = map[txn.ID]*page[V]{}
		}
		p = new(page[V])
		m.pages[key] = p
	}
	p.values[digit] = value
	if p.used&(1<<digit) == 0 {
		p.used |= 1 << digit
		m.len++
	}
}

// Delete removes an ID, and returns its value or the zero value.
func (m *Map[V]) Delete(id txn.ID) (value V) {
	key, digit := split(id)
	p := m.pages[key]
	if p == nil || p.used&(1<<digit) == 0 {
		return value
	}
	value, p.values[digit] = p.values[digit], value
	m.len--
	if p.used &^= 1 << digit; p.used == 0 {
		delete(m.pages, key)
	}
	return value
}

// Values yields the values in no particular order. The loop must not change the Map.
func (m *Map[V]) Values() iter.Seq[V] {
	return func(yield func(V) bool) {
		for _, p := range m.pages {
			for used := p.used; used != 0; used &= used - 1 {
				if !yield(p.values[bits.TrailingZeros16(used)]) {
					return
				}
			}
		}
	}
}

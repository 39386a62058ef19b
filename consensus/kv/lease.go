package kv

import (
	"container/heap"
	"time"
)

// leases are those that live, by the log's clock.
type leases struct {
	byID map[uint64]*lease
	heap expiries
}

type lease struct {
	id      uint64
	ttl     time.Duration
	expires time.Time
	keys    *node // the newest revision's
	graced  bool  // it has had its grace since the last renewal
	place   int   // in the heap
}

func newLeases() leases { return leases{byID: map[uint64]*lease{}} }

func (l *leases) has(id uint64) bool { return l.byID[id] != nil }

// grant adds a lease and returns its id: the one given, or the next free one.
func (l *leases) grant(id uint64, ttl time.Duration, now time.Time) uint64 {
	for l.has(id) {
		id++
	}
	l.add(&lease{id: id, ttl: ttl, expires: now.Add(ttl)})
	return id
}

func (l *leases) add(x *lease) {
	l.byID[x.id] = x
	heap.Push(&l.heap, x)
}

// renew reports whether there is such a lease.
func (l *leases) renew(id uint64, now time.Time) bool {
	x := l.byID[id]
	if x == nil {
		return false
	}
	x.expires = now.Add(x.ttl)
	x.graced = false
	heap.Fix(&l.heap, x.place)
	return true
}

func (l *leases) remove(x *lease) {
	heap.Remove(&l.heap, x.place)
	delete(l.byID, x.id)
}

// next is when the next one ends; zero if there is none.
func (l *leases) next() time.Time {
	if len(l.heap) == 0 {
		return time.Time{}
	}
	return l.heap[0].expires
}

// move is a change of the keys of leases: one event, or the removal of all keys of a span.
type move struct {
	event
	gone *Span // instead of the event
}

// leaseOf returns the lease of an item. It returns nil if the item is nil or has no lease.
func (l *leases) leaseOf(it *item) *lease {
	if it == nil {
		return nil
	}
	if id := it.kv().Lease; id != 0 {
		return l.byID[id]
	}
	return nil
}

func (l *leases) move(e edition, m move) {
	if m.gone != nil {
		for _, x := range l.byID {
			if x.keys.count(*m.gone) > 0 {
				x.keys, _ = x.keys.cut(*m.gone)
			}
		}
		return
	}
	from, to := l.leaseOf(m.removed), l.leaseOf(m.added)
	if from != nil && from != to {
		from.keys = e.remove(from.keys, m.removed)
	}
	if to != nil {
		to.keys, _ = e.put(to.keys, m.added)
	}
}

// expire ends the leases whose time has come, each at a revision of its own if it had keys.
func (s *Store) expire() {
	s.leases.extendAfterOutage(s.now, s.grace)
	for len(s.leases.heap) > 0 && !s.leases.heap[0].expires.After(s.now) {
		s.end(s.leases.heap[0])
		s.counters.ExpiredLeases++
	}
}

// revoke ends a lease and reports whether it was there.
func (s *Store) revoke(id uint64) bool {
	x := s.leases.byID[id]
	if x != nil {
		s.end(x)
	}
	return x != nil
}

func (s *Store) end(x *lease) {
	c := s.begin()
	c.deleteKeys(x.keys, 0, x.keys.len())
	c.moves = nil // they are all of this lease, which goes
	c.commit()
	s.leases.remove(x)
}

// expiries is a heap of leases, the first to end on top.
type expiries []*lease

// Len is heap.Interface's.
func (h *expiries) Len() int { return len(*h) }

// Less orders leases of one time by id, so that all replicas end them in one order.
func (h *expiries) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	if c := a.expires.Compare(b.expires); c != 0 {
		return c < 0
	}
	return a.id < b.id
}

// Swap is heap.Interface's.
func (h *expiries) Swap(i, j int) {
	a, b := (*h)[i], (*h)[j]
	(*h)[i], (*h)[j] = b, a
	a.place, b.place = j, i
}

// Push is heap.Interface's.
func (h *expiries) Push(x any) {
	l := x.(*lease)
	l.place = len(*h)
	*h = append(*h, l)
}

// Pop is heap.Interface's.
func (h *expiries) Pop() any {
	last := len(*h) - 1
	l := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return l
}

package locking

import (
	"cmp"
	"slices"
	"strings"

	"github.com/coterie-go/coterie/txn/internal/sorted"
)

// claim is the subject of a lock: one key, or the keys from from and below to. An empty to is no end.
type claim struct {
	from, to  string
	ranged    bool
	exclusive bool
}

func (c claim) contains(key string) bool {
	if !c.ranged {
		return key == c.from
	}
	return c.from <= key && (c.to == "" || key < c.to)
}

// noEnd is above all keys.
var noEnd = strings.Repeat("\xff", MaxKeyBytes+1)

// end returns the end of a range in a form that can be compared with keys.
func (c claim) end() string { return cmp.Or(c.to, noEnd) }

func (c claim) overlaps(o claim) bool  { return c.contains(o.from) || o.contains(c.from) }
func (c claim) conflicts(o claim) bool { return (c.exclusive || o.exclusive) && c.overlaps(o) }

// covers reports whether the holder of c needs no lock for o.
func (c claim) covers(o claim) bool {
	reaches := !o.ranged || c.ranged && (c.to == "" || o.to != "" && o.to <= c.to)
	return (c.exclusive || !o.exclusive) && c.contains(o.from) && reaches
}

// request is a lock that is held or awaited.
type request struct {
	claim
	tx      *Tx
	arrival uint64
	upgrade bool // the transaction already holds a lock on the key
	granted bool
	wake    chan struct{} // closed when the request is granted or removed; nil unless a goroutine waits
}

func (r *request) signal() {
	if r.wake != nil {
		close(r.wake)
		r.wake = nil
	}
}

// waitsFor reports whether r must wait for an overlapping request.
//
// Under WoundWait the queue is in the order of age. In the order of arrival, each retry would wound most of the queue.
//
// Under the other policies a request passes the waiters that its own transaction blocks. Those waiters already wait
// for the transaction, directly or through the queue, so the order of the policy holds.
func (r *request) waitsFor(o *request) bool {
	switch {
	case o.tx == r.tx || !o.exclusive && !r.exclusive:
		return false
	case o.granted:
		return true
	case r.tx.store.cfg.Policy == WoundWait:
		return compareAge(o.tx, r.tx) < 0
	case r.ranged || o.ranged:
		blocks := func(own *request) bool { return own.tx == r.tx && own.granted && own.conflicts(o.claim) }
		return o.arrival < r.arrival && !r.tx.store.locks.find(o.claim, blocks)
	case r.upgrade != o.upgrade:
		return o.upgrade
	}
	return o.arrival < r.arrival
}

// table holds all requests. Store.mu guards it.
type table struct {
	keys     map[string][]*request
	order    sorted.Keys // the locked keys, sorted
	ranges   *rangeTree
	ranged   int // the number of requests in ranges
	arrivals uint64
}

// find calls match with the requests that overlap a claim, until match returns true. It reports whether that happened.
func (t *table) find(c claim, match func(*request) bool) bool {
	if t.ranges.find(c, match) {
		return true
	}
	if !c.ranged {
		return slices.ContainsFunc(t.keys[c.from], match)
	}
	for key := range t.order.From(c.from) {
		if !c.contains(key) {
			break
		}
		if slices.ContainsFunc(t.keys[key], match) {
			return true
		}
	}
	return false
}

// blockers returns the transactions for which a request waits.
func (t *table) blockers(r *request) (all []*Tx) {
	t.find(r.claim, func(o *request) bool {
		if r.waitsFor(o) {
			all = append(all, o.tx)
		}
		return false
	})
	return all
}

// isAwaited reports whether another request waits for r.
func (t *table) isAwaited(r *request) bool {
	return t.find(r.claim, func(o *request) bool { return !o.granted && o.waitsFor(r) })
}

// add queues a request, and grants it if possible. It returns nil if the transaction already holds the lock.
func (t *table) add(tx *Tx, c claim) *request {
	upgrade := false
	held := t.find(c, func(o *request) bool {
		upgrade = upgrade || o.tx == tx
		return o.tx == tx && o.covers(c)
	})
	if held {
		return nil
	}
	t.arrivals++
	r := &request{claim: c, tx: tx, arrival: t.arrivals, upgrade: upgrade}
	r.granted = !t.find(c, r.waitsFor)
	tx.locks = append(tx.locks, r)
	if c.ranged {
		t.ranges, t.ranged = t.ranges.with(r), t.ranged+1
		return r
	}
	queue := t.keys[c.from]
	if len(queue) == 0 {
		t.order.Insert(c.from)
	}
	place := len(queue)
	for tx.store.cfg.Policy == WoundWait && place > 0 && compareAge(tx, queue[place-1].tx) < 0 {
		place-- // release then finds the blocker of each waiter near the front
	}
	t.keys[c.from] = slices.Insert(queue, place, r)
	return r
}

// release removes all requests of a transaction, and grants the requests that waited only for them.
func (t *table) release(tx *Tx) {
	own := func(r *request) bool { return r.tx == tx }
	for _, r := range tx.locks {
		r.signal()
		if r.ranged {
			t.ranges, t.ranged = t.ranges.without(r), t.ranged-1
		} else if queue := slices.DeleteFunc(t.keys[r.from], own); len(queue) > 0 {
			t.keys[r.from] = queue
		} else {
			delete(t.keys, r.from)
			t.order.Remove(r.from)
		}
	}
	for _, r := range tx.locks {
		t.find(r.claim, func(o *request) bool {
			if !o.granted && !t.find(o.claim, o.waitsFor) {
				o.granted = true
				o.signal()
			}
			return false
		})
	}
	tx.locks = nil
}

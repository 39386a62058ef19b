package locking

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/lock/deadlock"
)

// Policy decides which transaction gives way, so that no deadlock lasts.
type Policy uint8

const (
	// WoundWait lets an older transaction abort the younger holders of a lock, and pass the younger waiters.
	// A younger transaction waits.
	WoundWait Policy = iota
	// WaitDie lets an older transaction wait. A younger transaction aborts itself. On a hot key, each commit
	// costs up to one retry for each caller.
	WaitDie
	// Detect lets every transaction wait, and aborts the youngest transaction of a cycle. It aborts the fewest
	// transactions, but it does not see a cycle through several stores. Only the end of a context breaks such a cycle.
	Detect
)

// String returns a name such as "wound-wait".
func (p Policy) String() string { return enum.Name(p, "wound-wait", "wait-die", "detect") }

// compareAge orders transactions, the oldest first.
func compareAge(a, b *Tx) int { return cmp.Or(cmp.Compare(a.born, b.born), cmp.Compare(a.id, b.id)) }

// applyPolicy judges a request that has to wait. The caller holds mu.
func (s *Store) applyPolicy(r *request) {
	if s.cfg.Policy == Detect {
		s.breakCycles(r)
		return
	}
	for _, other := range s.locks.blockers(r) {
		older := compareAge(r.tx, other) < 0
		switch {
		case other.err != nil: // a prepared or committing transaction waits for no lock, so a wait for it is safe
		case s.cfg.Policy == WoundWait && older:
			s.sacrifice(other)
		case s.cfg.Policy == WaitDie && !older:
			if other.released == nil {
				other.released = make(chan struct{})
			}
			r.tx.retryAfter = other.released
			s.sacrifice(r.tx)
			return
		}
	}
}

// sacrifice aborts an open transaction. Its locks can go at once, because its writes are only buffered.
func (s *Store) sacrifice(tx *Tx) {
	s.metrics.Conflicts++
	s.release(tx, ErrConflict)
}

// breakCycles aborts a transaction of each cycle that a new request has closed.
func (s *Store) breakCycles(r *request) {
	process := func(tx *Tx) deadlock.Process {
		return deadlock.Process{Name: strconv.FormatUint(tx.locks[0].arrival, 10)}
	}
	for !r.granted && slices.ContainsFunc(r.tx.locks, s.locks.isAwaited) {
		cycle := s.locks.shortestCycle(r.tx)
		var graph deadlock.Graph
		members := map[deadlock.Process]*Tx{}
		for i, holder := range cycle {
			members[process(holder)] = holder
			graph.Add(deadlock.Edge{Waiter: process(cycle[(i+1)%len(cycle)]), Holder: process(holder), Version: 1})
		}
		youngest := deadlock.Youngest(func(p deadlock.Process) time.Time { return time.Unix(0, members[p].born) })
		victims, _ := graph.Victims(youngest) // fails only for a choice outside the cycle
		if len(victims) == 0 {
			return
		}
		s.sacrifice(members[victims[0]])
	}
}

// shortestCycle returns a cycle through start in which each transaction blocks the next, or nil.
// It builds no graph, because a queue of n writers has n*n/2 edges.
func (t *table) shortestCycle(start *Tx) (cycle []*Tx) {
	reachedFrom := map[*Tx]*Tx{}
	for queue := []*Tx{start}; len(queue) > 0; queue = queue[1:] {
		waiter := queue[0]
		for _, holder := range t.blockers(waiter.locks[len(waiter.locks)-1]) {
			if holder == start {
				for tx := waiter; tx != nil; tx = reachedFrom[tx] {
					cycle = append(cycle, tx)
				}
				return cycle
			}
			if reachedFrom[holder] == nil && !holder.locks[len(holder.locks)-1].granted {
				reachedFrom[holder], queue = waiter, append(queue, holder)
			}
		}
	}
	return nil
}

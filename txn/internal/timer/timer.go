// Package timer orders the timers of the transactions of a Core.
package timer

import (
	"container/heap"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/valid"
)

// Timer stands in a transaction, in either role, and says when it wants attention.
type Timer struct {
	at   time.Time
	slot int // one more than its place in the heap; 0 if it is in none
	Fire func(now time.Time)
}

// Heap is a heap of timers, the earliest first. Ties go by heap order, which depends on the calls alone.
type Heap []*Timer

// Len implements heap.Interface.
func (h *Heap) Len() int { return len(*h) }

// Less implements heap.Interface.
func (h *Heap) Less(i, j int) bool { return (*h)[i].at.Before((*h)[j].at) }

// Swap implements heap.Interface.
func (h *Heap) Swap(i, j int) {
	s := *h
	s[i], s[j] = s[j], s[i]
	s[i].slot, s[j].slot = i+1, j+1
}

// Push implements heap.Interface.
func (h *Heap) Push(x any) {
	t := x.(*Timer)
	*h = append(*h, t)
	t.slot = len(*h)
}

// Pop implements heap.Interface.
func (h *Heap) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	t.slot = 0
	return t
}

// Set moves a timer to a time, or takes it out if the time is zero.
func (h *Heap) Set(t *Timer, at time.Time) {
	t.at = at
	switch {
	case at.IsZero() && t.slot > 0:
		heap.Remove(h, t.slot-1)
	case at.IsZero():
	case t.slot > 0:
		heap.Fix(h, t.slot-1)
	default:
		heap.Push(h, t)
	}
}

// Run fires all that are due by now, each once.
func (h *Heap) Run(now time.Time) {
	for len(*h) > 0 && !(*h)[0].at.After(now) {
		t := (*h)[0]
		h.Set(t, time.Time{})
		t.Fire(now)
	}
}

// Next is when the earliest is due; zero if there is none.
func (h *Heap) Next() time.Time {
	if len(*h) == 0 {
		return time.Time{}
	}
	return (*h)[0].at
}

// Running reports whether the timer is set.
func (t *Timer) Running() bool { return t.slot > 0 }

// Backoff is how long to wait for the tries-th time: base, twice, four times, up to 16 times.
func Backoff(base time.Duration, tries int) time.Duration {
	return backoff.Policy{First: base, Longest: 16 * valid.Clamp(base, 16)}.Exact(tries)
}

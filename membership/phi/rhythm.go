package phi

import (
	"slices"
	"time"
)

// A late interval is either an outage, or the first sign of a slower rhythm. It is a rhythm after so many similar intervals.
const (
	lateInARow      = 3 // without a timely heartbeat between them
	lateAmongBursts = 8 // with bursts between them; a flapping peer looks the same for a while
)

// lateIntervals holds the newest intervals that were longer than the deadline.
type lateIntervals struct {
	newest [lateAmongBursts]time.Duration // the newest first
	count  int                            // since the peer was last steady
	inARow int                            // since the last timely heartbeat
}

func (l *lateIntervals) add(interval time.Duration) {
	copy(l.newest[1:], l.newest[:])
	l.newest[0] = interval
	l.count++
	l.inARow++
}

// similar reports whether the newest n intervals differ by at most a factor of two.
func (l *lateIntervals) similar(n int) bool {
	return slices.Max(l.newest[:n]) <= 2*slices.Min(l.newest[:n])
}

// onTime takes an interval below the deadline, which is in nanoseconds.
//
// The intervals inside a burst are not sampled. Suppose that a peer sends 100 messages every 10 s. Their short intervals
// would pull the deadline below 10 s again.
func (a *Accrual) onTime(interval time.Duration, deadline float64) {
	a.late.inARow = 0
	a.burst += interval
	switch {
	case a.gap > 0 && interval >= a.gap: // the next burst begins
		a.burst = 0
		a.late.count = 0
	case float64(a.burst) > deadline && a.burst > a.cfg.First: // too long for a burst, so the peer is steady
		a.gap = 0
		a.late.count = 0
	}
	if interval >= a.gap {
		a.window.add(interval)
	}
}

// onLate takes an interval that has reached the deadline.
func (a *Accrual) onLate(interval time.Duration) {
	a.late.add(interval)
	a.burst = 0
	switch {
	case a.late.inARow >= lateInARow && a.late.similar(lateInARow):
		a.adopt(a.late.newest[:lateInARow], 0)
	case a.late.count >= lateAmongBursts && a.late.similar(lateAmongBursts):
		a.adopt(a.late.newest[:], slices.Min(a.late.newest[:])/2)
	}
}

// adopt replaces the sample by late intervals, the newest first.
func (a *Accrual) adopt(intervals []time.Duration, gap time.Duration) {
	a.window.reset()
	for _, interval := range slices.Backward(intervals) {
		a.window.add(interval)
	}
	a.gap = gap
	a.late = lateIntervals{}
}

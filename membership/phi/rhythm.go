package phi

import (
	"cmp"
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

// bursts describes a peer that sends bursts of messages. It is zero for any other peer.
type bursts struct {
	gap     time.Duration // a shorter interval lies inside a burst
	longest time.Duration // a peer that sends for longer is steady
}

// onTime takes an interval below the deadline.
//
// The intervals inside a burst are not sampled. Suppose that a peer sends 100 messages every 10 s. Their short intervals
// would pull the deadline below 10 s again.
func (a *Accrual) onTime(interval, deadline time.Duration) {
	a.late.inARow = 0
	a.sending += interval
	switch {
	case a.bursts.gap == 0:
		a.window.add(interval)
		if a.sending > a.longestBurst(deadline) {
			a.late.count = 0
		}
	case interval >= a.bursts.gap: // the next burst begins
		a.window.add(interval)
		a.sending = 0
		a.late.count = 0
	case a.sending > a.bursts.longest:
		// The gaps may have been a crash loop. In the sample they would hide the next crash for minutes.
		a.forget()
	}
}

func (a *Accrual) longestBurst(deadline time.Duration) time.Duration {
	return max(deadline, a.cfg.First)
}

// onLate takes an interval that has reached the deadline.
func (a *Accrual) onLate(interval, deadline time.Duration) {
	a.late.add(interval)
	a.sending = 0
	switch {
	case a.late.inARow >= lateInARow && a.late.similar(lateInARow):
		a.adopt(bursts{}, a.late.newest[:lateInARow]...)
	case a.late.count >= lateAmongBursts && a.late.similar(lateAmongBursts):
		longest := cmp.Or(a.bursts.longest, a.longestBurst(deadline))
		a.adopt(bursts{gap: min(longest, slices.Min(a.late.newest[:])/2), longest: longest}, a.late.newest[:]...)
	}
}

// forget replaces the sample by two synthetic intervals, with which Pekko begins too.
func (a *Accrual) forget() { a.adopt(bursts{}, a.cfg.First+a.cfg.First/4, a.cfg.First-a.cfg.First/4) }

// adopt replaces the sample. It takes the newest interval first.
func (a *Accrual) adopt(b bursts, intervals ...time.Duration) {
	a.window.reset()
	for _, interval := range slices.Backward(intervals) {
		a.window.add(interval)
	}
	a.bursts = b
	a.late = lateIntervals{}
}

package clock

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// DefaultDrift is the rate error that Spanner assumes of its machines: 200 microseconds a second.
const DefaultDrift = 200e-6

// ErrDisjoint is returned by Sync for an interval that does not overlap the clock's current interval. Either the new
// time source, an earlier source, or the configured Drift is wrong. The clock is unchanged. Call Reset to discard all
// earlier synchronizations.
var ErrDisjoint = errors.New("clock: time intervals do not overlap")

// Interval is a span of time that contains the true time, both ends included.
type Interval struct {
	Earliest, Latest time.Time
}

// Contains reports whether t lies within i.
func (i Interval) Contains(t time.Time) bool { return !t.Before(i.Earliest) && !t.After(i.Latest) }

// Width returns how long i is.
func (i Interval) Width() time.Duration { return i.Latest.Sub(i.Earliest) }

// Mid returns the time in the middle, which is off by at most half the width.
func (i Interval) Mid() time.Time { return i.Earliest.Add(i.Width() / 2) }

// Intersect returns the times that i and o share, and whether there are any.
func (i Interval) Intersect(o Interval) (Interval, bool) {
	if o.Earliest.After(i.Earliest) {
		i.Earliest = o.Earliest
	}
	if o.Latest.Before(i.Latest) {
		i.Latest = o.Latest
	}
	return i, !i.Latest.Before(i.Earliest)
}

// Compare orders two events by the intervals of their times. It returns Before or After if one interval ends before
// the other begins, Equal for equal intervals, and Concurrent otherwise.
func (i Interval) Compare(o Interval) Ordering {
	switch {
	case i.Latest.Before(o.Earliest):
		return Before
	case o.Latest.Before(i.Earliest):
		return After
	case i.Earliest.Equal(o.Earliest) && i.Latest.Equal(o.Latest):
		return Equal
	}
	return Concurrent
}

// String returns "time ± error".
func (i Interval) String() string {
	return fmt.Sprintf("%s ± %v", i.Mid().UTC().Format(time.RFC3339Nano), i.Width()/2)
}

// IntervalConfig configures an IntervalClock; the zero value is a clock on time.Now with the default drift.
type IntervalConfig struct {
	// Now is the local clock. Only the differences between its readings matter. Default time.Now. It must run
	// continuously between synchronizations and must never be set. The monotonic reading of time.Now meets
	// this.
	Now func() time.Time
	// Drift is the largest rate error of the local clock, as a fraction below 0.1; default 200e-6.
	Drift float64
}

// IntervalClock tells time as an interval that contains the true time: the API of TrueTime (Corbett et al.,
// "Spanner: Google's Globally-Distributed Database", 2012, §3), without its hardware. Each Sync states an interval of
// true time for a reading of the local clock. From then on the interval widens by Drift.
//
// Guarantee: every Interval contains the true time, so After and Before are never wrong. This holds as long as each
// interval given to Sync contained the true time, and the local clock's rate was off by at most Drift. These faults
// break the guarantee:
//   - a wrong time source that no majority outvotes
//   - a network delay that was underestimated
//   - an oscillator that is off by more than Drift
//   - a suspended machine, since the monotonic clock of Linux stops during suspension
//
// After a resume call Reset.
//
// Before the first Sync nothing is known. After and Before return false for any time but the extreme ones, and
// CommitWait waits for a Sync.
//
// An IntervalClock is safe for concurrent use.
type IntervalClock struct {
	now    func() time.Time
	margin float64 // how much true time may differ from a local second: Drift/(1-Drift)

	known atomic.Pointer[known]

	mu      sync.Mutex    // serializes changes of known and guards the fields below
	changed chan struct{} // closed at the next change
	metrics IntervalMetrics
}

// known states an interval of true time at a local reading.
type known struct {
	at    time.Time
	truth Interval
}

// IntervalMetrics counts an IntervalClock's synchronizations.
type IntervalMetrics struct {
	Syncs    uint64 `help:"Measurements that the clock has accepted."`
	Disjoint uint64 `help:"Measurements that were rejected because they contradict the clock."`
}

// NewIntervalClock returns a clock that is not synchronized yet. Errors name the field.
func NewIntervalClock(cfg IntervalConfig) (*IntervalClock, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Drift == 0 {
		cfg.Drift = DefaultDrift
	}
	if !(cfg.Drift > 0 && cfg.Drift < 0.1) { // also rejects NaN
		return nil, fmt.Errorf("clock: IntervalConfig: Drift %v is not between 0 and 0.1", cfg.Drift)
	}
	return &IntervalClock{now: cfg.Now, margin: cfg.Drift / (1 - cfg.Drift), changed: make(chan struct{})}, nil
}

// unknown is the Interval that contains any time.
func unknown() Interval {
	return Interval{Latest: time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC)}
}

// Now returns an interval that contains the current true time.
func (c *IntervalClock) Now() Interval {
	k := c.known.Load()
	if k == nil {
		return unknown()
	}
	return c.project(k, c.now())
}

// After reports whether t has certainly passed.
func (c *IntervalClock) After(t time.Time) bool { return c.Now().Earliest.After(t) }

// Before reports whether t has certainly not come yet.
func (c *IntervalClock) Before(t time.Time) bool { return c.Now().Latest.Before(t) }

// Time returns the middle of the current interval, or the local clock's time before the first Sync. It can be
// HLCConfig.Now, which makes an HLC as exact as the synchronization is.
func (c *IntervalClock) Time() time.Time {
	if k := c.known.Load(); k != nil {
		return c.project(k, c.now()).Mid()
	}
	return c.now()
}

// CommitWait waits until t has certainly passed. It orders transactions by real time (Spanner, §4.1.2, Commit Wait). A
// transaction takes Now().Latest as its timestamp and calls CommitWait before it responds. Then every transaction that
// begins later has a greater timestamp. The wait is about as long as the interval is wide. If the context is done first,
// CommitWait returns its error. It uses timers of package time, so IntervalConfig.Now must run at the same pace as they do.
func (c *IntervalClock) CommitWait(ctx context.Context, t time.Time) error {
	for {
		c.mu.Lock()
		changed := c.changed
		c.mu.Unlock()
		left := t.Sub(c.Now().Earliest)
		if left < 0 {
			return nil
		}
		// Earliest advances more slowly than the local clock. A long wait is split, so that the factor cannot overflow
		// it.
		left = min(left, time.Hour)
		timer := time.NewTimer(left + c.widening(left) + 1)
		select {
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		case <-changed:
			timer.Stop()
		case <-timer.C:
		}
	}
}

// Sync tells the clock that the true time was within truth when the local clock read at. The clock keeps the
// intersection of the two intervals, so a less exact source never makes it worse. An interval that ends before it
// begins gives an error. An interval that is disjoint from the clock's current one gives ErrDisjoint. After an error
// the clock is unchanged.
func (c *IntervalClock) Sync(at time.Time, truth Interval) error {
	// Round(0) removes the monotonic readings. Otherwise readings of different clocks would be compared instead of the
	// times.
	truth = Interval{truth.Earliest.Round(0), truth.Latest.Round(0)}
	if truth.Latest.Before(truth.Earliest) {
		return fmt.Errorf("clock: sync: interval ends %v before it begins", -truth.Width())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := c.known.Load(); k != nil {
		if at.Before(k.at) { // a late response: project it to the later reading
			truth, at = c.project(&known{at, truth}, k.at), k.at
		}
		have := c.project(k, at)
		both, ok := have.Intersect(truth)
		if !ok {
			c.metrics.Disjoint++
			return fmt.Errorf("clock: sync to %v, expected %v: %w", truth, have, ErrDisjoint)
		}
		truth = both
	}
	c.metrics.Syncs++
	c.set(&known{at, truth})
	return nil
}

// Reset discards all synchronizations.
func (c *IntervalClock) Reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.set(nil)
}

// Metrics returns a snapshot of the clock's counters.
func (c *IntervalClock) Metrics() IntervalMetrics {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.metrics
}

// set replaces the known interval and wakes the waiting goroutines. The caller holds mu.
func (c *IntervalClock) set(k *known) {
	c.known.Store(k)
	close(c.changed)
	c.changed = make(chan struct{})
}

// project returns the interval of true time at a local reading.
func (c *IntervalClock) project(k *known, at time.Time) Interval {
	elapsed := at.Sub(k.at)
	margin := c.widening(elapsed)
	return Interval{k.truth.Earliest.Add(elapsed - margin), k.truth.Latest.Add(elapsed + margin)}
}

// widening returns the largest difference between true time and a time measured by the local clock, rounded up.
func (c *IntervalClock) widening(measured time.Duration) time.Duration {
	return time.Duration(math.Ceil(math.Abs(float64(measured)) * c.margin))
}

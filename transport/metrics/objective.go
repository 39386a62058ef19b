package metrics

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// ErrBurnRate is returned by [Objective.Err] while bad events use the error budget too fast.
var ErrBurnRate = errors.New("metrics: the error budget burns too fast")

// alerts are the conditions of Objective.Err. The long window shows that the loss matters, and the short window that it goes on.
var alerts = [...]struct {
	burn        float64
	long, short time.Duration
}{{14.4, time.Hour, 5 * time.Minute}, {6, 6 * time.Hour, 30 * time.Minute}}

// Objective is a service level objective: a target share of good events in a sliding window.
// The permitted share of bad events is the error budget. An Objective keeps its counts in 72 KB of memory, so a restart resets them.
// Make it by [NewObjective]. It is safe for concurrent use.
type Objective struct {
	target float64
	window time.Duration
	start  time.Time

	mu        sync.Mutex
	good, bad uint64
	histories []history // the finest first
}

const historySlots = 1000

// history counts events in a ring of equal periods.
type history struct {
	period time.Duration
	slots  []slot
}

type slot struct {
	number     int64 // the number of the period, counted from the start
	total, bad uint64
}

// NewObjective returns an Objective such as 0.999 over 30 days. The target lies between 0 and 1, and the window is at least 1 ms.
func NewObjective(target float64, window time.Duration) (*Objective, error) {
	var errs []error
	if !(target > 0 && target < 1) {
		errs = append(errs, fmt.Errorf("metrics: the target %v must be above 0 and below 1, such as 0.999", target))
	}
	if window < time.Millisecond {
		errs = append(errs, fmt.Errorf("metrics: the window %v must be at least 1ms", window))
	}
	if errs != nil {
		return nil, errors.Join(errs...)
	}
	o := &Objective{target: target, window: window, start: time.Now()}
	for _, period := range []time.Duration{time.Second, 30 * time.Second, (window-1)/historySlots + 1} {
		o.histories = append(o.histories, history{period, make([]slot, historySlots+1)})
	}
	slices.SortFunc(o.histories, func(a, b history) int { return cmp.Compare(a.period, b.period) })
	return o, nil
}

// Record counts one event.
func (o *Objective) Record(good bool) {
	var bad uint64
	if !good {
		bad = 1
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.good, o.bad = o.good+1-bad, o.bad+bad
	now := time.Since(o.start)
	for _, h := range o.histories {
		number := int64(now / h.period)
		s := &h.slots[number%int64(len(h.slots))]
		if s.number != number {
			*s = slot{number: number}
		}
		s.total, s.bad = s.total+1, s.bad+bad
	}
}

// Burn returns the burn rate over the last window: the share of bad events, divided by the permitted share.
// At the rate 1 the budget lasts exactly for the Objective's window. Without events the rate is 0.
//
// The start of the window is rounded down: by at most 1 s for windows up to 16 minutes, and 30 s up to 8 hours.
// Longer windows are rounded by a thousandth of the Objective's window, and are cut to that window.
func (o *Objective) Burn(window time.Duration) float64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	var h history
	for _, h = range o.histories {
		if window/historySlots <= h.period {
			break
		}
	}
	now := time.Since(o.start)
	first := int64(max((now-window)/h.period, now/h.period-historySlots))
	var total, bad uint64
	for _, s := range h.slots {
		if s.number >= first {
			total, bad = total+s.total, bad+s.bad
		}
	}
	if total == 0 {
		return 0
	}
	return float64(bad) / float64(total) / (1 - o.target)
}

// Budget returns the share of the error budget that is left: 1 without bad events, and below 0 if the target is missed.
func (o *Objective) Budget() float64 { return 1 - o.Burn(o.window) }

// Err is the alert. It returns an [ErrBurnRate] in two cases, and otherwise nil:
//   - the burn rate is at least 14.4 over both 1 hour and 5 minutes;
//   - the burn rate is at least 6 over both 6 hours and 30 minutes.
//
// A young Objective judges the events that it has. A target below 5/6 cannot reach either rate.
func (o *Objective) Err() error {
	for _, a := range alerts {
		const rounding = 1e-9 // 1-0.999 is a little over 0.001
		if long, short := o.Burn(a.long), o.Burn(a.short); min(long, short) >= a.burn-rounding {
			return fmt.Errorf("%w: rate %.1f over %v and %.1f over %v, limit %v", ErrBurnRate, long, a.long, short, a.short, a.burn)
		}
	}
	return nil
}

// ObjectiveMetrics describes an Objective.
type ObjectiveMetrics struct {
	Good   uint64  `help:"Good events since NewObjective."`
	Bad    uint64  `help:"Bad events since NewObjective."`
	Target float64 `help:"The share of good events that the objective demands."`
	Budget float64 `help:"The share of the error budget that is left."`
	Alert  bool    `help:"It is 1 while the error budget burns too fast."`
}

// Metrics returns a snapshot for [Add].
func (o *Objective) Metrics() ObjectiveMetrics {
	m := ObjectiveMetrics{Target: o.target, Budget: o.Budget(), Alert: o.Err() != nil}
	o.mu.Lock()
	defer o.mu.Unlock()
	m.Good, m.Bad = o.good, o.bad
	return m
}

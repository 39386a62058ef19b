package phi

import (
	"cmp"
	"math"
	"time"

	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/membership"
)

// Estimator is a failure detector for one peer, based on heartbeat arrival times. [Accrual], [Fixed] and [Chen] implement
// it. An Estimator is not safe for concurrent use. A [Monitor] is.
type Estimator = membership.Estimator

// Model is the assumed distribution of the times between heartbeats.
type Model uint8

// The models of Accrual.
const (
	Normal      Model = iota // as in Hayashibara's paper: for heartbeats at a regular interval
	Exponential              // as in Cassandra: a heavier tail, for gossiped heartbeats; ignores the standard deviation
)

// String returns a name such as "normal".
func (m Model) String() string { return enum.Name(m, "normal", "exponential") }

// Config configures an Accrual. The defaults are from Pekko's PhiAccrualFailureDetector.
type Config struct {
	Model     Model         // default Normal
	Threshold float64       // phi at which a peer is suspected; default 8
	Window    int           // the number of recent intervals in the sample; default 1000
	MinStdDev time.Duration // the minimum standard deviation; default 100 ms
	// Pause is the acceptable heartbeat pause, on top of the expected interval. Default 3 s; a negative value
	// means none.
	Pause time.Duration
	First time.Duration // the initial estimate of the heartbeat interval; default 1 s
}

func (c Config) withDefaults() Config {
	c.Threshold = cmp.Or(c.Threshold, 8)
	c.Window = cmp.Or(c.Window, 1000)
	c.MinStdDev = cmp.Or(c.MinStdDev, 100*time.Millisecond)
	c.Pause = max(0, cmp.Or(c.Pause, 3*time.Second))
	c.First = valid.Clamp(cmp.Or(c.First, time.Second), 4)
	return c
}

func (c Config) validate() error {
	v := valid.New("phi: Config.")
	v.Refuse(c.Model > Exponential, "Model is %d, not Normal or Exponential", c.Model)
	v.Require(c.Threshold > 0 && c.Threshold <= 1000, "Threshold is %v, must be above 0 and at most 1000", c.Threshold) // rejects NaN too
	v.Refuse(c.Window < 2 || c.Window > 1<<20, "Window is %d, must be between 2 and %d", c.Window, 1<<20)
	v.Refuse(c.MinStdDev < 0, "MinStdDev is negative")
	v.Refuse(c.First < 0, "First is negative")
	return v.Err()
}

// Accrual is the phi accrual failure detector for one peer. Create it with [New]. It is not safe for concurrent use.
type Accrual struct {
	cfg     Config
	limit   float64 // the quantile, or multiple of the mean, at which phi is the threshold
	last    time.Time
	begun   bool
	window  window
	late    lateIntervals
	bursts  bursts
	sending time.Duration // the time from the last gap or late interval to the last heartbeat
}

var _ Estimator = (*Accrual)(nil)

// New returns an Accrual that has seen no heartbeat yet. The error names each invalid Config field.
func New(cfg Config) (*Accrual, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	a := &Accrual{cfg: cfg, window: newWindow(cfg.Window), limit: tailQuantile(cfg.Threshold)}
	if cfg.Model == Exponential {
		a.limit = cfg.Threshold * math.Ln10
	}
	a.forget()
	return a, nil
}

// Heartbeat records the arrival of a heartbeat. An interval that exceeds the deadline is left out of the sample, because
// it would slow down later detection. After three such intervals in a row of similar length, the detector adopts them as
// the peer's new interval.
//
// The detector also learns a peer that sends bursts of messages, after eight similar gaps. Each burst must be shorter than the
// silence that causes a suspicion, by default about 3.5 s. A peer that keeps crashing within that time looks the same, so
// the gaps are forgotten as soon as the peer sends for longer. Set Config.Pause to the longest gap if the bursts are longer,
// or if only some gaps exceed the deadline.
func (a *Accrual) Heartbeat(at time.Time) {
	interval, deadline := at.Sub(a.last), a.longest()
	switch {
	case !a.begun:
		a.begun = true
	case interval < 0:
		return
	case interval < deadline:
		a.onTime(interval, deadline)
	default:
		a.onLate(interval, deadline)
	}
	a.last = at
}

// Phi returns -log10 of the probability that the next heartbeat arrives later than at. It is 0 before the first
// heartbeat, and grows without bound while the peer is silent.
func (a *Accrual) Phi(at time.Time) float64 {
	if !a.begun {
		return 0
	}
	return a.phi(at.Sub(a.last))
}

// Level returns Phi divided by Config.Threshold. The peer is suspected at 1 or more.
func (a *Accrual) Level(at time.Time) float64 { return a.Phi(at) / a.cfg.Threshold }

func (a *Accrual) phi(silence time.Duration) float64 {
	if a.cfg.Model == Exponential {
		return max(0, float64(silence-a.cfg.Pause)) / (a.mean() * math.Ln10)
	}
	return tailPhi((float64(silence-a.cfg.Pause) - a.mean()) / a.deviation())
}

// mean and deviation are in nanoseconds, and never zero.
func (a *Accrual) mean() float64 { return max(a.window.mean(), 1) }
func (a *Accrual) deviation() float64 {
	return max(math.Sqrt(a.window.variance()), float64(a.cfg.MinStdDev), 1)
}

// Deadline returns the time at which the peer will be suspected if it stays silent. It is zero before the first heartbeat.
func (a *Accrual) Deadline() time.Time {
	if !a.begun {
		return time.Time{}
	}
	return a.last.Add(a.longest())
}

// longest is the silence at which phi is the threshold.
func (a *Accrual) longest() time.Duration {
	silence := float64(a.cfg.Pause)
	if a.cfg.Model == Exponential {
		silence += a.limit * a.mean()
	} else {
		silence = silence + a.mean() + a.limit*a.deviation()
	}
	return time.Duration(min(silence, math.MaxInt64/2))
}

// tailPhi is -log10 of the probability that a standard normal variable is above z. The tail below what a float64 can
// tell from 0 is the first term of its asymptotic series, so that phi goes on to grow.
func tailPhi(z float64) float64 {
	const far, early = 30, -9
	switch {
	case z < early:
		return 0 // as exactly as a float64 can tell
	case z > far:
		return (z*z/2 + math.Log(z*math.Sqrt(2*math.Pi))) / math.Ln10
	}
	return max(0, -math.Log10(math.Erfc(z/math.Sqrt2)/2)) // not -0
}

// tailQuantile is the inverse of tailPhi. Bisection is fast enough, because only New calls it.
func tailQuantile(phi float64) float64 {
	low, high := -40.0, 100.0
	for range 60 {
		if mid := (low + high) / 2; tailPhi(mid) < phi {
			low = mid
		} else {
			high = mid
		}
	}
	return high
}

// window is a ring of intervals with their sum and the sum of their squares.
type window struct {
	intervals []time.Duration
	size      int // the maximum number of intervals
	next      int
	sum, sum2 float64
}

func newWindow(size int) window { return window{intervals: make([]time.Duration, 0, size), size: size} }

func (w *window) add(d time.Duration) {
	if len(w.intervals) < w.size {
		w.intervals = append(w.intervals, d)
	} else {
		old := float64(w.intervals[w.next])
		w.sum -= old
		w.sum2 -= old * old
		w.intervals[w.next] = d
	}
	f := float64(d)
	w.sum += f
	w.sum2 += f * f
	w.next++
	if w.next == w.size {
		w.next = 0
		w.recount() // once per round, so that rounding errors do not accumulate
	}
}

func (w *window) reset() { w.intervals, w.next, w.sum, w.sum2 = w.intervals[:0], 0, 0, 0 }

func (w *window) recount() {
	w.sum, w.sum2 = 0, 0
	for _, d := range w.intervals {
		f := float64(d)
		w.sum += f
		w.sum2 += f * f
	}
}

func (w *window) mean() float64 { return w.sum / float64(len(w.intervals)) }

func (w *window) variance() float64 {
	m := w.mean()
	return max(0, w.sum2/float64(len(w.intervals))-m*m)
}

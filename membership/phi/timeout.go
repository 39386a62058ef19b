package phi

import (
	"cmp"
	"fmt"
	"time"

	"github.com/coterie-go/coterie/internal/valid"
)

// Fixed suspects a peer that has been silent for a fixed time. Make it by NewFixed. It is not safe for concurrent use.
type Fixed struct {
	timeout time.Duration
	last    time.Time
	begun   bool
}

var _ Estimator = (*Fixed)(nil)

// NewFixed makes a detector with a time-out, which must be positive.
func NewFixed(timeout time.Duration) (*Fixed, error) {
	if timeout <= 0 {
		return nil, fmt.Errorf("phi: a time-out of %v is not positive", timeout)
	}
	return &Fixed{timeout: timeout}, nil
}

// Heartbeat records a heartbeat that arrived.
func (f *Fixed) Heartbeat(at time.Time) {
	if !f.begun || at.After(f.last) {
		f.begun, f.last = true, at
	}
}

// Level is the silence divided by the time-out.
func (f *Fixed) Level(at time.Time) float64 {
	if !f.begun {
		return 0
	}
	return max(0, float64(at.Sub(f.last))/float64(f.timeout))
}

// Deadline is the last heartbeat plus the time-out.
func (f *Fixed) Deadline() time.Time {
	if !f.begun {
		return time.Time{}
	}
	return f.last.Add(f.timeout)
}

// ChenConfig configures a Chen detector.
type ChenConfig struct {
	Interval time.Duration // required: eta, between heartbeats as they are sent
	Margin   time.Duration // alpha, beyond the time at which the next heartbeat is expected; default Interval
	Window   int           // heartbeats that the expectation is made from; default 100
}

// Chen is the detector NFD-E of Chen, Toueg and Aguilera (section VI). It expects the next heartbeat at the mean of the
// last ones, each moved on by the intervals since. It suspects the peer when Margin more has passed. A crash is
// detected within Interval + Margin + the mean delay. It is not safe for concurrent use.
type Chen struct {
	cfg    ChenConfig
	base   time.Time // the time from which the offsets count
	last   time.Time
	number uint64 // the number of the newest heartbeat
	begun  bool
	late   int    // heartbeats in a row that came later than their own deadline
	window window // arrival times less number*Interval, from base
}

var _ Estimator = (*Chen)(nil)

// NewChen makes a detector that has heard nothing yet. The error names the field of ChenConfig that is wrong.
func NewChen(cfg ChenConfig) (*Chen, error) {
	cfg.Margin = cmp.Or(cfg.Margin, cfg.Interval)
	cfg.Window = cmp.Or(cfg.Window, 100)
	v := valid.New("phi: ChenConfig.")
	v.Refuse(cfg.Interval <= 0, "Interval is required")
	v.Refuse(cfg.Margin < 0, "Margin is negative")
	v.Refuse(cfg.Window < 1 || cfg.Window > 1<<20, "Window is %d, not 1 to %d", cfg.Window, 1<<20)
	if err := v.Err(); err != nil {
		return nil, err
	}
	return &Chen{cfg: cfg, window: newWindow(cfg.Window)}, nil
}

// Heartbeat records a heartbeat without a number. It derives the number from the time since the heartbeat before, in
// intervals, rounded. If heartbeats have numbers, use Numbered.
func (c *Chen) Heartbeat(at time.Time) {
	steps := uint64(1)
	if c.begun && at.After(c.last) {
		steps = max(1, uint64((at.Sub(c.last)+c.cfg.Interval/2)/c.cfg.Interval))
	}
	c.Numbered(at, c.number+steps)
}

// Numbered records a heartbeat with its number, which the sender raises by one each Interval. A heartbeat that is not
// newer than the newest one changes nothing before the Deadline. After the Deadline it shows that the sender was
// restarted and numbers its heartbeats from the beginning. The detector also adapts to a sender that was paused for
// long, from its third heartbeat on.
func (c *Chen) Numbered(at time.Time, number uint64) {
	if c.begun && (at.Before(c.last) || number <= c.number && !at.After(c.Deadline())) {
		return
	}
	if !c.begun || !c.follows(at, number) {
		c.window.reset()
		c.begun, c.base, c.late = true, at, 0
	} else {
		// The base moves on with the number, so that offsets stay as small as the delays differ.
		c.base = c.base.Add(time.Duration(number-c.number) * c.cfg.Interval)
	}
	c.number, c.last = number, at
	c.window.add(at.Sub(c.base))
}

// follows reports whether a heartbeat comes at about the time that its number implies, after those before it.
func (c *Chen) follows(at time.Time, number uint64) bool {
	steps := number - c.number
	if number <= c.number || steps > 1<<20 || at.Sub(c.last)/c.cfg.Interval > 1<<20 {
		return false
	}
	expected := c.base.Add(time.Duration(c.window.mean()) + time.Duration(steps)*c.cfg.Interval)
	tolerance := c.cfg.Interval + c.cfg.Margin
	if at.Sub(expected) <= tolerance {
		c.late = 0
		return expected.Sub(at) <= tolerance
	}
	c.late++
	return c.late < 3
}

// Deadline is the time at which the next heartbeat is expected, plus Margin.
func (c *Chen) Deadline() time.Time {
	if !c.begun {
		return time.Time{}
	}
	return c.base.Add(time.Duration(c.window.mean()) + c.cfg.Interval + c.cfg.Margin)
}

// Level is the silence divided by the time between the last heartbeat and the Deadline.
func (c *Chen) Level(at time.Time) float64 {
	if !c.begun {
		return 0
	}
	return max(0, float64(at.Sub(c.last))/float64(max(c.Deadline().Sub(c.last), 1)))
}

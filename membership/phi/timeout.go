package phi

import (
	"cmp"
	"fmt"
	"time"

	"github.com/coterie-go/coterie/internal/valid"
)

// Fixed suspects a peer after a fixed timeout. Create it with [NewFixed]. It is not safe for concurrent use.
type Fixed struct {
	timeout time.Duration
	last    time.Time
	begun   bool
}

var _ Estimator = (*Fixed)(nil)

// NewFixed returns a detector with the given timeout, which must be positive.
func NewFixed(timeout time.Duration) (*Fixed, error) {
	if timeout <= 0 {
		return nil, fmt.Errorf("phi: timeout %v must be positive", timeout)
	}
	return &Fixed{timeout: timeout}, nil
}

// Heartbeat records the arrival of a heartbeat.
func (f *Fixed) Heartbeat(at time.Time) {
	if !f.begun || at.After(f.last) {
		f.begun, f.last = true, at
	}
}

// Level returns the time since the last heartbeat, divided by the timeout.
func (f *Fixed) Level(at time.Time) float64 {
	if !f.begun {
		return 0
	}
	return max(0, float64(at.Sub(f.last))/float64(f.timeout))
}

// Deadline returns the time of the last heartbeat plus the timeout.
func (f *Fixed) Deadline() time.Time {
	if !f.begun {
		return time.Time{}
	}
	return f.last.Add(f.timeout)
}

// ChenConfig configures a Chen detector.
type ChenConfig struct {
	Interval time.Duration // required: the sender's heartbeat interval (eta)
	Margin   time.Duration // the safety margin after the expected arrival time (alpha); default Interval
	Window   int           // the number of recent heartbeats in the estimate; default 100
}

// Chen is the NFD-E detector of Chen, Toueg and Aguilera (section VI). It estimates the next arrival time from the
// sender's interval and the mean delay of recent heartbeats. It suspects the peer when a heartbeat is late by Margin. A
// crash is detected within Interval + Margin + the mean delay. Chen is not safe for concurrent use.
//
// The sender must keep its schedule, as with a [time.Ticker]. A sender that sleeps for Interval between its other work falls
// further behind with each heartbeat, and is suspected. Use an [Accrual] for such a sender.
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

// NewChen returns a detector that has seen no heartbeat yet. The error names each invalid ChenConfig field.
func NewChen(cfg ChenConfig) (*Chen, error) {
	cfg.Interval = valid.Clamp(cfg.Interval, 4)
	cfg.Margin = valid.Clamp(cmp.Or(cfg.Margin, cfg.Interval), 4)
	cfg.Window = cmp.Or(cfg.Window, 100)
	v := valid.New("phi: ChenConfig.")
	v.Refuse(cfg.Interval <= 0, "Interval is required")
	v.Refuse(cfg.Margin < 0, "Margin is negative")
	v.Refuse(cfg.Window < 1 || cfg.Window > 1<<20, "Window is %d, must be between 1 and %d", cfg.Window, 1<<20)
	if err := v.Err(); err != nil {
		return nil, err
	}
	return &Chen{cfg: cfg, window: newWindow(cfg.Window)}, nil
}

// Heartbeat records a heartbeat without a sequence number. It derives the number from the time since the previous
// heartbeat, rounded to whole intervals. If heartbeats have sequence numbers, use [Chen.Numbered].
func (c *Chen) Heartbeat(at time.Time) {
	steps := uint64(1)
	if c.begun && at.After(c.last) {
		steps = max(1, uint64((at.Sub(c.last)+c.cfg.Interval/2)/c.cfg.Interval))
	}
	c.Numbered(at, c.number+steps)
}

// Numbered records a heartbeat with its sequence number, which the sender increments every Interval. Before the Deadline,
// an old or duplicate number is ignored. After the Deadline, it means that the sender has restarted and reset its
// numbers. After a long pause of the sender, the detector adapts at the third heartbeat.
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

// Deadline returns the expected arrival time of the next heartbeat, plus Margin.
func (c *Chen) Deadline() time.Time {
	if !c.begun {
		return time.Time{}
	}
	return c.base.Add(time.Duration(c.window.mean()) + c.cfg.Interval + c.cfg.Margin)
}

// Level returns the time since the last heartbeat, divided by the time between that heartbeat and the Deadline.
func (c *Chen) Level(at time.Time) float64 {
	if !c.begun {
		return 0
	}
	return max(0, float64(at.Sub(c.last))/float64(max(c.Deadline().Sub(c.last), 1)))
}

package resilience

import (
	"math"
	"time"
)

// drain is a time in which an AdaptiveLimit permits few calls. The queue of the peer empties in its first half.
// The calls that begin in its second half measure the baseline.
type drain struct {
	began, middle, end time.Duration
	limit              int
	earlier            int // the calls in flight that began before the drain
	pending            int // the measuring calls in flight
	sample
}

// A drain takes at most one of so many parts of its period.
const drainParts = 16

func (d *drain) measures(began time.Duration) bool { return d.middle <= began && began < d.end }

// permitted ignores earlier calls in the second half. A few very long calls would otherwise leave no place for measuring calls.
func (d *drain) permitted(now time.Duration) int {
	if now < d.middle {
		return d.limit
	}
	return d.limit + max(d.earlier, 0)
}

// drainTime returns the length of a drain. It doubles until the queue can empty in half of it.
func (c *AdaptiveLimit) drainTime() time.Duration {
	length := max(min(c.cfg.Memory, defaultMemory)/drainParts, 1)
	for float64(length/2) < c.latency && length < math.MaxInt64/8/drainParts {
		length *= 2
	}
	return length
}

// period returns the time from one drain to the next. It is Memory, unless calls are long.
func (c *AdaptiveLimit) period() time.Duration { return max(c.cfg.Memory, drainParts*c.drainTime()) }

// considerDrain begins a drain if one is due, and the latency has stayed high or has caused many rejections.
//
// Clients that share a peer must drain together, or each would take the queue of the others for the baseline.
// So a drain begins at a multiple of its period on the wall clock.
func (c *AdaptiveLimit) considerDrain(now time.Duration) {
	length := c.drainTime()
	// At the start of an overload the queue is longer than the measured latency shows, and would not empty in time.
	settled := now-c.overloadedAt >= length
	raised := c.baseline.exceeded(c.latency, promptFactor) && now-c.normalAt >= length
	throttled := c.floor > 0 && c.loss.share() > 0.5/drainParts // that is the cost of a drain
	if now < c.drain.end || !settled || (!raised && !throttled) {
		return
	}
	wall := c.clock.base.Add(now)
	due := now - wall.Sub(wall.Truncate(c.period()))
	if now >= due+length/2 {
		return
	}
	c.adoptDrain(now) // a call of the previous drain may hang
	// The calls in flight settle at Tolerance times the capacity of the peer, so this is half of that capacity.
	limit := max(int(min(float64(c.peak), c.limit)/(2*c.cfg.Tolerance)), c.cfg.Min)
	c.drain = drain{began: now, middle: due + length/2, end: due + length, limit: limit, earlier: c.inflight}
	c.peak = c.inflight
}

// measure takes the result of a call, and ends the measurement when the drain and its calls have ended.
func (c *AdaptiveLimit) measure(began, now time.Duration, err error) {
	d := &c.drain
	if began < d.began {
		d.earlier--
	}
	if d.measures(began) {
		d.pending--
		if err == nil {
			d.add(float64(max(now-began, 1)))
		}
	}
	if now >= d.end && d.pending == 0 {
		c.adoptDrain(now)
	}
}

// adoptDrain moves the baseline to the mean of the measuring calls. The mean of a few calls has less weight.
func (c *AdaptiveLimit) adoptDrain(now time.Duration) {
	s := c.drain.sample
	if s.calls == 0 {
		return
	}
	c.drain.sample = sample{}
	// A peer that has become slower gets few calls, and would stay throttled for many periods.
	nearFloor := c.limit < 2*max(c.floor, float64(c.cfg.Min))
	asSlowAsBefore := s.mean() > c.latency/2 && c.baseline.exceeded(s.mean(), c.cfg.Tolerance)
	if nearFloor && asSlowAsBefore {
		c.baseline.latency = c.latency // it rests on more calls
	}
	// Otherwise a much higher result is more likely a queue that has not emptied.
	highest := promptFactor * c.baseline.latency
	c.baseline.move(s, min(float64(s.calls)/(longSample/4), 1), now)
	c.baseline.latency = min(c.baseline.latency, highest)
	c.floor = 0
}

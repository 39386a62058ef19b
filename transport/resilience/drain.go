package resilience

import (
	"cmp"
	"math"
	"time"
)

// drain is a time in which an AdaptiveLimit permits few calls. The queue of the peer empties in its first half.
// The calls that begin in its second half measure the baseline.
type drain struct {
	began, middle, end time.Duration
	limit              int
	earlier            int  // the calls in flight that began before the drain
	pending            int  // the measuring calls in flight
	unmeasured         bool // no measuring call has begun yet
	crowded            bool // a measuring call has met more earlier calls than limit, so it may have waited in their queue
	sample
}

// A drain takes at most one of so many parts of its period.
const drainParts = 16

func (d *drain) measures(began time.Duration) bool { return d.middle <= began && began < d.end }

// extend moves the second half of a drain that has met no call, as can happen between the ticks of a periodic job.
func (d *drain) extend(now time.Duration) {
	if d.unmeasured && now >= d.end {
		d.unmeasured = now-d.began < drainParts*(d.end-d.middle) // calls that hang must not keep a drain going
		d.end += now - d.middle
		d.middle = now
	}
}

// permitted ignores earlier calls in the second half. A few very long calls would otherwise leave no place for measuring calls.
func (d *drain) permitted(now time.Duration) int {
	if now < d.middle {
		return d.limit
	}
	return d.limit + max(d.earlier, 0)
}

// recentLatency is the moving average, or the newest mean if that is higher. With long calls the average lags by minutes.
func (c *AdaptiveLimit) recentLatency() float64 { return max(c.latency, c.newest) }

// drainTime returns the length of a drain. It doubles until the queue can empty in half of it.
func (c *AdaptiveLimit) drainTime() time.Duration {
	length := max(min(c.cfg.Memory, defaultMemory)/drainParts, 1)
	// The queue holds the slow calls, and no cache hits. So this mean weighs each call by its latency.
	queued := c.recentLatency() + c.variance/max(c.latency, 1)
	for float64(length/2) < queued && length < math.MaxInt64/8/drainParts {
		length *= 2
	}
	return length
}

// period returns the time from one drain to the next. It is Memory, unless calls are long.
func (c *AdaptiveLimit) period() time.Duration { return max(c.cfg.Memory, drainParts*c.drainTime()) }

// considerDrain begins a drain if one is needed and due.
//
// Clients that share a peer must drain together, or each would take the queue of the others for the baseline.
// So a drain is due at each multiple of its period on the wall clock.
func (c *AdaptiveLimit) considerDrain(now time.Duration) {
	length := c.drainTime()
	switch {
	case now < c.drain.end:
	case c.beganOverloaded(now, length):
		c.beginDrain(now, now, length)
	case c.needsDrain(now, length):
		wall := c.clock.base.Add(now)
		due := now - wall.Sub(wall.Truncate(c.period()))
		if now < due+length/2 {
			c.beginDrain(now, due, length)
		} else if c.calledAt < due { // calls are rare
			c.beginDrain(now, now, length)
		}
	}
}

// beganOverloaded reports whether the first baseline may be wrong. A limit that only has to grow stops rejecting sooner.
func (c *AdaptiveLimit) beganOverloaded(now, length time.Duration) bool {
	unverified := c.baseline.first.calls > 0 && !c.baseline.verified
	lasting := now-c.idleAt >= 4*length || (c.floor > 0 && now-c.overloadedAt >= 4*length)
	return unverified && c.loss.high() && lasting && now-c.rejectedAt < length/2 && now-c.drain.end >= length
}

// needsDrain reports whether the latency has stayed high, or has caused many rejections.
//
// A jump of the baseline needs one more drain too. Suppose that a client has taken the queue of other clients for a slower
// peer. Without drains it would keep that queue full, and the others would soon make the same mistake.
func (c *AdaptiveLimit) needsDrain(now, length time.Duration) bool {
	// At the start of an overload the queue is longer than the measured latency shows, and would not empty in time.
	settled := c.overloaded && now-c.overloadedAt >= length
	raised := c.baseline.exceeded(c.latency, promptFactor) && now-c.normalAt >= length
	// Suppose that a job calls once a minute, within the limit. If each tick began a drain, no sample would ever end the overload.
	busy := now-c.idleAt >= length || c.rejectedAt > c.drain.end
	throttled := c.floor > 0 && c.loss.high()
	return settled && busy && (raised || throttled || c.baseline.jumped)
}

func (c *AdaptiveLimit) beginDrain(now, due, length time.Duration) {
	c.adoptDrain(now) // a call of the previous drain may hang
	// The calls in flight settle at Tolerance times the capacity of the peer, so this is half of that capacity.
	limit := int(min(float64(c.peak), c.limit) / (2 * c.cfg.Tolerance))
	earlier := c.inflight
	if !c.baseline.verified {
		limit = min(limit, cmp.Or(c.drain.limit/2, limit))
		earlier = 0 // they may be the whole queue
	}
	c.drain = drain{began: now, middle: due + length/2, end: due + length, limit: max(limit, c.cfg.Min), earlier: earlier, unmeasured: true}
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
	if !c.baseline.verified {
		c.verify(s, now)
	}
	c.baseline.jumped = c.peerIsSlower(s)
	if c.baseline.jumped {
		c.baseline.latency = c.recentLatency()
	}
	// Otherwise a much higher result is more likely a queue that has not emptied.
	highest := promptFactor * c.baseline.latency
	c.baseline.move(s, min(float64(s.calls)/(longSample/4), 1), now)
	c.baseline.latency = min(c.baseline.latency, highest)
	c.floor = 0
}

// verify corrects a first baseline that includes a queue. The drains go deeper until the latency falls no more.
func (c *AdaptiveLimit) verify(s sample, now time.Duration) {
	b := &c.baseline
	if change := s.mean() / b.latency; change*promptFactor < 1 {
		b.move(s, 1, now)
		c.latency *= change
		c.shrink(c.limit*change, now)
	}
	b.verified = c.drain.limit == c.cfg.Min || (b.drained > 0 && s.mean()*promptFactor >= b.drained)
	b.drained = s.mean()
}

// peerIsSlower reports whether a drain shows that the peer has become slower at any load. Such a peer gets few calls,
// and their small weight would keep it throttled for many periods.
func (c *AdaptiveLimit) peerIsSlower(s sample) bool {
	asSlowAsBefore := s.mean() > c.latency/2 && c.baseline.exceeded(s.mean(), c.cfg.Tolerance)
	allSlow := s.calls > 1 && c.baseline.exceeded(s.fastest[0], c.cfg.Tolerance)
	// If the latency varies little, one call is enough. A drain for long or rare calls often has no more.
	standardError := math.Sqrt(max(c.variance, s.variance()) / float64(s.calls))
	significant := c.baseline.exceeded(s.mean()-2*standardError, c.cfg.Tolerance)
	// A few calls that waited behind earlier calls raise the mean too. A jump to their latency would multiply the queue.
	slowWithoutQueue := !c.drain.crowded && (significant || c.baseline.rulesOut(s))
	nearFloor := c.limit < 2*max(c.floor, float64(c.cfg.Min))
	return asSlowAsBefore && (allSlow || slowWithoutQueue || nearFloor || s.reliable())
}

package resilience

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
)

// ConcurrencyConfig configures an AdaptiveLimit. The zero value is ready to use.
type ConcurrencyConfig struct {
	Initial   int           // the limit at first; default 20, within Min and Max
	Min       int           // default 1
	Max       int           // at most 1,000,000; default 1000
	Tolerance float64       // how many times the unloaded latency is still good, over 1; default 2
	Memory    time.Duration // for how long a measurement of the unloaded latency counts; default 30 s
	// IsDrop reports whether an error means overload. Default coterie.ErrOverloaded and
	// context.DeadlineExceeded.
	IsDrop func(error) bool
	Now    func() time.Time // default time.Now
}

// AdaptiveLimit limits the number of calls in flight, and finds the best limit for the peer by itself (Chiu and Jain,
// 1989; Brakmo et al., 1994). It compares the mean latency of each 16 consecutive calls with the baseline, which is the
// mean latency without overload.
//
//   - While the limit is in use, it grows by one in each round trip. It may double while no call is delayed or dropped.
//   - It shrinks by a tenth when a call is dropped, and by up to half when the mean exceeds Tolerance times the baseline.
//     It shrinks only once for all calls that were in flight together.
//   - A high mean counts only if nearly all 16 calls were slow, or if hundreds of calls confirm it.
//     It ignores such a confirmation if only the mix of fast and slow calls has changed, unless the limit is full.
//   - During an overload it drains the peer's queue once in each Memory, to measure the baseline again. With the defaults
//     it permits a quarter of the calls in flight for about 2 s in each 30 s. Both times grow if the slower calls take over a second.
//
// Each mean latency over the tolerance counts as overload, so a healthy peer loses calls in these cases:
//   - It suddenly becomes slower. That lasts until a few drains have measured it.
//     With bursts of calls that vary in length, it can rarely take a dozen drains.
//   - It switches between fast and slow phases of some seconds or minutes. It can then lose over a third of its calls.
//   - Its mix of calls changes so far that most calls are slow, or that they fill the limit.
//   - It queues bursts, or has so few workers that calls often wait.
//
// If such calls must pass, set Min well above the usual number of calls in flight, or raise Tolerance.
//
// During an overload the latency can far exceed Tolerance if the samples say little. That happens at times if most calls
// are cache hits, or if the peer completes only a few calls of varying length in each drain. Set Max, or limit only the misses.
//
// Several clients of one peer drain together if their wall clocks agree. They may get unequal shares of its capacity.
// A client can take the queue of the others for the baseline. With ten or more clients that can last.
// So set Max, or limit the calls at the peer.
//
// The limit grows only when calls return, so set Initial to the usual number of calls in flight if calls are long.
//
// Invariants: Min <= limit <= Max; no call begins while the number of calls in flight has reached the limit.
type AdaptiveLimit struct {
	cfg   ConcurrencyConfig
	clock stopwatch

	classifying sync.Mutex // makes the calls of Config.IsDrop serial; never taken under mu

	mu         sync.Mutex // guards the fields below
	limit      float64
	inflight   int
	peak       int // the most calls in flight since the last drain
	rejected   uint64
	loss       lossRate
	calledAt   time.Duration // when Acquire was last called
	idleAt     time.Duration // when Acquire last found no call in flight
	rejectedAt time.Duration // when the last call was rejected
	cut        time.Duration // when the limit shrank last; earlier calls say nothing about the current limit

	overloaded   bool          // from a cut until a period has passed without one, and no sign of a queue is left
	overloadedAt time.Duration // the time of that first cut
	floor        float64       // latency alone does not cut the limit below it, until the next drain; 0 if latency has made no cut
	normalAt     time.Duration // when the latency was last near the baseline

	cohorts  cohorts
	short    sample  // the finished cohorts that are not judged yet
	long     sample  // the judged samples, until their mean is reliable
	usual    sample  // the last long sample whose mean was near the baseline
	latency  float64 // the moving average of the judged samples
	variance float64 // the moving average of the variances of the judged samples
	newest   float64 // the mean of the last judged sample
	baseline baseline
	drain    drain
}

const defaultMemory = 30 * time.Second

// promptFactor is the multiple of the baseline up to which a call shows no sign of a queue.
const promptFactor = 1.25

// NewConcurrency makes an AdaptiveLimit.
func NewConcurrency(cfg ConcurrencyConfig) (*AdaptiveLimit, error) {
	cfg.Min = cmp.Or(cfg.Min, 1)
	cfg.Max = cmp.Or(cfg.Max, max(1000, cfg.Min))
	cfg.Initial = cmp.Or(cfg.Initial, min(max(20, cfg.Min), cfg.Max))
	cfg.Tolerance = cmp.Or(cfg.Tolerance, 2)
	cfg.Memory = cmp.Or(cfg.Memory, defaultMemory)
	if cfg.IsDrop == nil {
		cfg.IsDrop = func(err error) bool {
			return errors.Is(err, coterie.ErrOverloaded) || errors.Is(err, context.DeadlineExceeded)
		}
	}
	err := validate("ConcurrencyConfig", []field{
		{"Min", float64(cfg.Min), 1, 1e6}, {"Max", float64(cfg.Max), float64(cfg.Min), 1e6},
		{"Initial", float64(cfg.Initial), float64(cfg.Min), float64(cfg.Max)},
		{"Tolerance", cfg.Tolerance, 1, 1e6}, {"Memory", float64(cfg.Memory), 2, math.MaxInt64 / 4},
	})
	if err != nil {
		return nil, err
	}
	const longAgo = -math.MaxInt64 / 2
	return &AdaptiveLimit{
		cfg: cfg, clock: newStopwatch(cfg.Now), limit: float64(cfg.Initial), cut: longAgo, rejectedAt: longAgo,
	}, nil
}

// Slot is the permission for one call to be in flight.
type Slot struct {
	c      *AdaptiveLimit
	began  time.Duration
	cohort *cohort
}

// Acquire returns a Slot, or ErrLimited. The caller must call Release of the Slot.
func (c *AdaptiveLimit) Acquire() (Slot, error) {
	now := c.clock.elapsed()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inflight == 0 {
		c.idleAt = now
	}
	c.drain.extend(now)
	if c.overloaded || c.loss.high() {
		c.considerDrain(now)
	}
	c.calledAt = now
	full := c.inflight >= c.permitted(now)
	c.loss.add(full)
	if full {
		c.rejected++
		c.rejectedAt = now
		return Slot{}, ErrLimited
	}
	c.inflight++
	c.peak = max(c.peak, c.inflight)
	if c.drain.measures(now) {
		c.drain.pending++
		c.drain.unmeasured = false
		c.drain.crowded = c.drain.crowded || c.drain.earlier > c.drain.limit
	}
	return Slot{c, now, c.cohorts.join(now)}, nil
}

// Limit returns the number of calls that may be in flight now.
func (c *AdaptiveLimit) Limit() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.permitted(c.clock.elapsed())
}

func (c *AdaptiveLimit) permitted(now time.Duration) int {
	if now < c.drain.end {
		return min(c.drain.permitted(now), int(c.limit))
	}
	return int(c.limit)
}

// Release reports the result of the call. Errors that do not mean overload, and context.Canceled, say nothing about the
// peer's capacity.
func (s Slot) Release(err error) {
	c := s.c
	now := c.clock.elapsed()
	if err == nil {
		s.release(now, nil, false)
		return
	}
	c.classifying.Lock()
	defer c.classifying.Unlock()
	dropped := false
	defer func() { s.release(now, err, dropped) }() // IsDrop may panic
	dropped = c.cfg.IsDrop(err)
}

func (s Slot) release(now time.Duration, err error, dropped bool) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	latency := float64(max(now-s.began, 1))
	if err == nil {
		s.cohort.add(latency)
	}
	finished := c.cohorts.leave(s.cohort)
	if finished && s.cohort.began > c.cut && s.cohort.began >= c.drain.end {
		c.short.merge(s.cohort.sample)
	}
	if c.short.calls >= cohortSize && c.short.mean() > 1 { // a coarse clock may not have moved
		c.judge(now)
	}
	c.measure(s.began, now, err)
	switch {
	case err == nil:
		c.grow(s.began, latency, now)
	case dropped && s.began > c.cut:
		c.shrink(0.9*c.limit, now)
	}
	c.inflight--
}

// grow raises the limit after a successful call.
func (c *AdaptiveLimit) grow(began time.Duration, latency float64, now time.Duration) {
	latency = max(latency, c.latency) // a cache hit says nothing about the queue
	prompt := !c.baseline.exceeded(latency, promptFactor)
	// An unused limit does not restrict the calls, and may be too high already.
	used := c.rejectedAt >= began || prompt && 2*c.inflight >= int(c.limit)
	if !used || began < c.drain.end || c.baseline.exceeded(latency, c.cfg.Tolerance) {
		return
	}
	step := 1 / c.limit
	if prompt && now-c.cut >= c.period()/2 {
		step = 1
	}
	c.limit = min(c.limit+step, float64(c.cfg.Max))
}

func (c *AdaptiveLimit) shrink(limit float64, now time.Duration) {
	c.limit = max(min(c.limit, limit), float64(c.cfg.Min))
	c.cut = now
	if !c.overloaded {
		c.overloaded = true
		c.overloadedAt = now
	}
	c.short = sample{}
	c.long = sample{}
}

// judge lowers the limit if the samples show a queue, and updates the baseline.
func (c *AdaptiveLimit) judge(now time.Duration) {
	s := c.short
	c.short = sample{}
	c.newest = s.mean()
	c.latency = (7*cmp.Or(c.latency, s.mean()) + s.mean()) / 8
	c.variance = (7*c.variance + s.variance()) / 8
	allDelayed := c.baseline.exceeded(s.fastest[1], 1) // but for one call
	first := c.baseline.needs(s) && c.drain.end == 0 && (!allDelayed || c.idleAt > c.baseline.at)
	if !first { // the slow cohorts of the first mean end together, and would look like a queue
		c.long.merge(s)
	}
	if allDelayed {
		c.fit(s.mean(), now)
	}
	if c.long.reliable() { // cache hits may bypass the queue
		if c.usual.calls == 0 || !c.baseline.exceeded(c.long.mean(), promptFactor) {
			c.usual = c.long
		}
		if c.mayShowQueue(c.long) {
			c.fit(c.long.mean(), now)
		}
		c.long = sample{}
	}
	if c.long.calls >= cohortSize*longSample { // one very long call must not keep the sample unreliable
		c.long = sample{}
	}
	c.updateBaseline(s, first, allDelayed, now)
}

// mayShowQueue reports whether a high mean of a long sample counts as overload. The mean also rises when the mix of calls changes:
//   - If the slow calls only become more frequent, the slowest call stays as it was.
//   - If a few calls of a new kind are much slower, they take most of the time, so the slow share falls.
//
// A queue shows neither sign. Whatever the signs say, a queue fills the limit in the end.
func (c *AdaptiveLimit) mayShowQueue(s sample) bool {
	delayed := s.slowest > c.cfg.Tolerance*c.usual.slowest
	newKind := s.slowShare() < c.usual.slowShare()/2
	return (delayed && !newKind) || c.loss.high()
}

func (c *AdaptiveLimit) updateBaseline(s sample, first, allDelayed bool, now time.Duration) {
	memory := c.period()
	if !c.baseline.exceeded(c.latency, promptFactor) {
		c.normalAt = now
	}
	admitsAll := now-c.rejectedAt >= memory
	calm := c.normalAt == now && admitsAll
	pausing := now-c.idleAt < c.drainTime() // a lasting queue would leave no gap between the calls
	if now-c.cut >= memory && (calm || pausing) {
		c.overloaded = false
	}
	noQueue := pausing && admitsAll
	switch {
	case first:
		c.baseline.include(s, now)
	case c.overloaded && !noQueue, c.loss.high(), allDelayed && !admitsAll:
		// The latency results from the limit. A baseline that followed it would raise the limit without end.
	default:
		c.baseline.follow(s, now, memory)
		c.baseline.verified = c.baseline.verified || now-max(c.rejectedAt, c.baseline.since) >= memory
	}
}

// fit lowers the limit if a mean latency is over the tolerance.
func (c *AdaptiveLimit) fit(mean float64, now time.Duration) {
	if !c.baseline.exceeded(mean, c.cfg.Tolerance) {
		return
	}
	// The peer may have become slower at any load. No cut helps then, and only a drain can show that.
	if c.floor == 0 || !c.overloaded {
		c.floor = min(float64(c.peak), c.limit) / 8
	}
	fitting := c.cfg.Tolerance * c.baseline.latency / min(mean, c.latency) // a short pause of the peer causes a small cut
	factor := min(max(fitting, 0.5), 0.9)
	c.shrink(max(c.limit*factor, c.floor), now)
}

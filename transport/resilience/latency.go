package resilience

import (
	"math"
	"time"
)

// This file holds the measurements of an AdaptiveLimit. Latencies are in nanoseconds.

const (
	cohortSize = 16
	longSample = 16 * cohortSize // enough for the mean of latencies that vary widely
)

// sample describes the latencies of some successful calls.
type sample struct {
	calls   int
	sum     float64
	squares float64
	fastest [2]float64 // the lowest and the second lowest latency; 0 for none
	slowest float64
	began   time.Duration // when its first cohort began
}

func (s *sample) mean() float64 { return s.sum / float64(s.calls) }

func (s *sample) variance() float64 { return max(s.squares/float64(s.calls)-s.mean()*s.mean(), 0) }

// slowShare estimates the share of the calls that take most of the time. It is exact if these calls are equally slow, and the others take no time.
func (s *sample) slowShare() float64 { return s.mean() * s.sum / s.squares }

// reliable reports whether the sample is long, and its mean has a standard error of at most a sixth.
// If few calls miss a cache, that takes thousands of calls.
func (s *sample) reliable() bool { return s.calls >= longSample && 6*6*s.squares <= s.sum*s.sum }

func (s *sample) add(latency float64) {
	s.calls++
	s.sum += latency
	s.squares += latency * latency
	s.slowest = max(s.slowest, latency)
	s.rank(latency)
}

func (s *sample) merge(other sample) {
	if s.calls == 0 {
		s.began = other.began
	}
	s.calls += other.calls
	s.sum += other.sum
	s.squares += other.squares
	s.slowest = max(s.slowest, other.slowest)
	for _, latency := range other.fastest[:min(other.calls, len(other.fastest))] {
		s.rank(latency)
	}
}

func (s *sample) rank(latency float64) {
	switch {
	case s.fastest[0] == 0 || latency < s.fastest[0]:
		s.fastest = [2]float64{latency, s.fastest[0]}
	case s.fastest[1] == 0 || latency < s.fastest[1]:
		s.fastest[1] = latency
	}
}

// cohort is cohortSize calls that began one after another. Calls that end one after another would be a biased sample:
// the slow calls of a burst all end last, and would look like a queue.
type cohort struct {
	sample
	joined, left int
}

// cohorts assigns calls to cohorts, and reuses their memory.
type cohorts struct {
	open *cohort // nil if the next call begins a cohort
	free []*cohort
}

func (cs *cohorts) join(now time.Duration) *cohort {
	if cs.open == nil {
		if last := len(cs.free) - 1; last >= 0 {
			cs.open = cs.free[last]
			cs.free = cs.free[:last]
		} else {
			cs.open = new(cohort)
		}
		*cs.open = cohort{sample: sample{began: now}}
	}
	c := cs.open
	c.joined++
	if c.joined == cohortSize {
		cs.open = nil
	}
	return c
}

// leave reports whether all calls of the cohort have ended. The cohort then stays valid until the next join.
func (cs *cohorts) leave(c *cohort) (finished bool) {
	c.left++
	if c.left != cohortSize {
		return false
	}
	cs.free = append(cs.free, c)
	return true
}

// baseline is the mean latency of a peer without overload.
type baseline struct {
	latency  float64
	first    sample        // the calls of its first mean; none while the latency is unknown
	drained  float64       // the result of the last drain, until it is verified
	verified bool          // a drain has confirmed it, or a period has passed without a rejected call
	jumped   bool          // the last drain has found a slower peer
	since    time.Duration // the time of its first sample
	until    time.Duration // cohorts that began before this time belong to the first mean
	at       time.Duration // the time of its last update
}

// exceeded reports whether a latency is over a multiple of a known baseline.
func (b *baseline) exceeded(latency, factor float64) bool {
	return b.first.calls > 0 && latency > factor*b.latency
}

// rulesOut reports whether a sample is too slow to come from the unloaded peer by chance. It takes the spread from the first mean,
// because one very slow call inflates the spread of a short sample, and would hide that the whole sample is slow.
func (b *baseline) rulesOut(s sample) bool {
	const deviations = 4 // more than usual, because latencies have a long tail
	relativeError := math.Sqrt(b.first.variance()/float64(s.calls)) / b.first.mean()
	return b.exceeded(s.mean(), 1+deviations*relativeError)
}

// needs reports whether a sample belongs to the first mean.
//
// Cohorts of cache hits end first, and a mean of them looks reliable. So the mean also takes the cohorts that were in
// flight with them, and each sample that shows that it is not reliable.
func (b *baseline) needs(s sample) bool {
	return s.began < b.until || (!b.verified && !b.reliableWith(s))
}

func (b *baseline) reliableWith(s sample) bool {
	s.merge(b.first)
	return b.first.reliable() && s.reliable()
}

// include adds a sample to the first mean.
func (b *baseline) include(s sample, now time.Duration) {
	if b.first.calls == 0 {
		b.since = now
	}
	if !b.reliableWith(s) {
		b.until = now
	}
	b.first.merge(s)
	b.move(s, float64(s.calls)/float64(b.first.calls), now)
}

// follow adds a sample to a moving average over the time memory. Where calls are rare, it averages eight samples.
func (b *baseline) follow(s sample, now, memory time.Duration) {
	b.move(s, min(float64(now-b.at)/float64(memory), 1.0/8), now)
}

func (b *baseline) move(s sample, weight float64, now time.Duration) {
	b.latency += weight * (s.mean() - b.latency)
	b.at = now
}

// lossRate is a moving average of the share of rejected calls, over about lossCalls calls. Its unit is 1/lossCalls².
// A float would decay to subnormal numbers, which are slow on many processors.
type lossRate int

const lossCalls = 1024

func (l *lossRate) add(rejected bool) {
	*l -= *l / lossCalls
	if rejected {
		*l += lossCalls
	}
}

// high reports whether more calls are rejected than a drain in each period would cost.
func (l *lossRate) high() bool { return *l > lossCalls*lossCalls/drainParts/2 }

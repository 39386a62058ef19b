package resilience

import "time"

// This file holds the measurements of an AdaptiveLimit. Latencies are in nanoseconds.

const (
	cohortSize = 16
	longSample = 16 * cohortSize // enough for the mean of latencies that vary widely
)

// sample describes the latencies of some successful calls.
type sample struct {
	calls   int
	sum     float64
	fastest [2]float64 // the lowest and the second lowest latency; 0 for none
}

func (s *sample) mean() float64 { return s.sum / float64(s.calls) }

func (s *sample) add(latency float64) {
	s.calls++
	s.sum += latency
	s.rank(latency)
}

func (s *sample) merge(other sample) {
	s.calls += other.calls
	s.sum += other.sum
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
	began        time.Duration // when its first call began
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
		*cs.open = cohort{began: now}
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
	latency float64
	calls   int           // the calls in its first mean; 0 while it is unknown
	at      time.Duration // the time of its last update
}

// exceeded reports whether a latency is over a multiple of a known baseline.
func (b *baseline) exceeded(latency, factor float64) bool {
	return b.calls > 0 && latency > factor*b.latency
}

// include adds a sample to the first mean.
func (b *baseline) include(s sample, now time.Duration) {
	b.calls += s.calls
	b.move(s, float64(s.calls)/float64(b.calls), now)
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

func (l *lossRate) share() float64 { return float64(*l) / (lossCalls * lossCalls) }

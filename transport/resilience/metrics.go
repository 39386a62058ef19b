package resilience

import "time"

// Metrics describes the parts of a Policy. The values of a missing part are zero.
type Metrics struct {
	Limiter     LimiterMetrics // zero for a Limiter without the method Metrics
	Bulkhead    BulkheadMetrics
	Retry       RetryMetrics
	Concurrency ConcurrencyMetrics
	Breaker     BreakerMetrics
}

// Metrics returns a snapshot. A part that several policies share counts the calls of all of them.
func (p *Policy) Metrics() (m Metrics) {
	if l, ok := p.Limiter.(interface{ Metrics() LimiterMetrics }); ok {
		m.Limiter = l.Metrics()
	}
	if p.Bulkhead != nil {
		m.Bulkhead = p.Bulkhead.Metrics()
	}
	if p.Retry != nil {
		m.Retry = p.Retry.Metrics()
	}
	if p.Concurrency != nil {
		m.Concurrency = p.Concurrency.Metrics()
	}
	if p.Breaker != nil {
		m.Breaker = p.Breaker.Metrics()
	}
	return m
}

// LimiterMetrics describes a TokenBucket or a SlidingWindow.
type LimiterMetrics struct {
	Refused uint64 `help:"Calls that were over the rate."`
}

// Metrics returns a snapshot.
func (b *TokenBucket) Metrics() LimiterMetrics { return LimiterMetrics{b.rejected.Load()} }

// Metrics returns a snapshot.
func (w *SlidingWindow) Metrics() LimiterMetrics {
	w.mu.Lock()
	defer w.mu.Unlock()
	return LimiterMetrics{w.rejected}
}

// BulkheadMetrics describes a Bulkhead.
type BulkheadMetrics struct {
	Max       int           `help:"Calls that may run at once."`
	InFlight  int           `help:"Calls that run."`
	Waiting   int           `help:"Calls that wait for a slot."`
	OldestAge time.Duration `help:"Time for which the oldest waiting call has waited."`
	Refused   uint64        `help:"Calls that found the slots and the queue full."`
}

// Metrics returns a snapshot.
func (b *Bulkhead) Metrics() BulkheadMetrics {
	m := BulkheadMetrics{Max: cap(b.slots), InFlight: len(b.slots), Refused: b.rejected.Load()}
	m.Waiting, m.OldestAge = b.waiters.State()
	return m
}

// RetryMetrics describes a Retry.
type RetryMetrics struct {
	Retries    uint64 `help:"Tries after the first that the budget has allowed."`
	OverBudget uint64 `help:"Calls that were not tried again because the budget was used up."`
}

// Metrics returns a snapshot.
func (r *Retry) Metrics() RetryMetrics {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counters
}

// ConcurrencyMetrics describes an AdaptiveLimit.
type ConcurrencyMetrics struct {
	Limit    int    `help:"Calls that may be in flight now."`
	InFlight int    `help:"Calls in flight."`
	Refused  uint64 `help:"Calls that were over the limit."`
}

// Metrics returns a snapshot.
func (c *AdaptiveLimit) Metrics() ConcurrencyMetrics {
	c.mu.Lock()
	defer c.mu.Unlock()
	return ConcurrencyMetrics{Limit: c.permitted(c.clock.elapsed()), InFlight: c.inflight, Refused: c.rejected}
}

// BreakerMetrics describes a Breaker.
type BreakerMetrics struct {
	State   State  `help:"The state of the breaker: 0 is closed, 1 is open, and 2 is half-open."`
	Opened  uint64 `help:"Times that the breaker has opened."`
	Refused uint64 `help:"Calls that the breaker did not let through."`
}

// Metrics returns a snapshot.
func (b *Breaker) Metrics() BreakerMetrics {
	b.mu.Lock()
	defer b.mu.Unlock()
	return BreakerMetrics{State: b.State(), Opened: b.opened, Refused: b.rejected}
}

// ShedderMetrics describes a Shedder.
type ShedderMetrics struct {
	Capacity int                 `help:"Pieces of work that may be in progress at once."`
	InFlight int                 `help:"Pieces of work in progress."`
	Refused  map[Priority]uint64 `metric:"label=priority" help:"Pieces of work that were shed."`
}

// Metrics returns a snapshot.
func (s *Shedder) Metrics() ShedderMetrics {
	m := ShedderMetrics{Capacity: int(s.limits[Critical]), InFlight: int(s.inflight.Load()), Refused: map[Priority]uint64{}}
	for p := range s.rejected {
		m.Refused[Priority(p)] = s.rejected[p].Load()
	}
	return m
}

// Package resilience keeps one overload or failure from spreading: limiters of rate and of concurrency, circuit
// breakers, bulkheads, retries within a budget, time limits, fallbacks, and load shedding by priority.
//
// Use it around calls to other services, and at the entrance of a server. Each part is a small type of its own, used by
// one or two calls around the work. A [Policy] puts several parts around a function.
//
// This protects the calls to one peer. Make the policy once, and share it among all callers. Error checks are omitted.
//
//	limit, err := resilience.NewConcurrency(resilience.ConcurrencyConfig{})
//	breaker, err := resilience.NewBreaker(resilience.BreakerConfig{})
//	policy := &resilience.Policy{Concurrency: limit, Breaker: breaker, Timeout: time.Second}
//	price, err := resilience.Call(ctx, policy, fetchPrice)
//	if errors.Is(err, coterie.ErrOverloaded) {
//		fmt.Println("try again later")
//	}
//
// The parts:
//
//   - Stop calling a peer that fails: [NewBreaker].
//   - Keep the queue of a peer short: [NewConcurrency].
//   - Limit a rate: [NewTokenBucket], [NewSlidingWindow].
//   - Limit concurrent work to a fixed number: [NewBulkhead], or [NewShedder] with priorities.
//   - Repeat failed calls: [NewRetry].
//   - Keep one part for each peer or user: [NewPerKey].
//
// Package rpc has the retries, hedges and budget that a call needs: do not stack a second [Retry] on it. Use
// failsafe-go (github.com/failsafe-go/failsafe-go) for policies that are assembled from many parts at run time. It also
// has event listeners, hedging, caching, and HTTP and gRPC adapters. This package has fewer features and costs less.
//
// Guarantees: a rejected caller gets an error that is coterie.ErrOverloaded, and the work has not begun. Every method is
// safe for concurrent use. Under a steady load, successful calls allocate nothing.
//
// Every type takes its time from Config.Now, so that tests need not wait. Like time.Now it must not go back when the
// wall clock is set.
//
// Sources:
//
//   - The token bucket is the generic cell rate algorithm (ITU-T I.371).
//   - The breaker follows Nygard, Release It!, 2nd edition, 2018, section 5.2.
//   - The adaptive limit follows TCP Vegas (Brakmo, O'Malley and Peterson, 1994) and additive increase, multiplicative
//     decrease (Chiu and Jain, 1989).
//   - The retry budget and load shedding by criticality follow Beyer et al., Site Reliability Engineering, 2016,
//     chapters 21 and 22.
package resilience

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
)

// Errors for rejected callers. Each is coterie.ErrOverloaded: the work has not begun.
var (
	// ErrLimited is returned when a limit of rate or concurrency is reached. Retry later, with backoff.
	ErrLimited = fmt.Errorf("resilience: over the limit: %w", coterie.ErrOverloaded)
	// ErrOpen is returned by a Breaker that is open: the peer fails. Use another, or retry after BreakerConfig.OpenFor.
	ErrOpen = fmt.Errorf("resilience: circuit open: %w", coterie.ErrOverloaded)
	// ErrFull is returned by a Bulkhead whose slots and queue are full.
	ErrFull = fmt.Errorf("resilience: bulkhead full: %w", coterie.ErrOverloaded)
	// ErrShed is returned by a Shedder that is too busy for work of that priority.
	ErrShed = fmt.Errorf("resilience: load shed: %w", coterie.ErrOverloaded)
)

// stopwatch returns the time since it was made. It does not read the wall clock, which halves the cost of a reading.
type stopwatch struct {
	now  func() time.Time // nil for time.Now
	base time.Time
}

func newStopwatch(now func() time.Time) stopwatch {
	if now == nil {
		return stopwatch{base: time.Now()}
	}
	return stopwatch{now: now, base: now()}
}

func (s *stopwatch) elapsed() time.Duration {
	if s.now == nil {
		return time.Since(s.base)
	}
	return s.now().Sub(s.base)
}

// field is a number of a Config and its permitted range.
type field struct {
	name     string
	value    float64
	min, max float64
}

// validate names the fields that are out of their range; not-a-number is out of any.
func validate(config string, fields []field) error {
	v := valid.New("resilience: " + config + ".")
	for _, f := range fields {
		v.Require(f.value >= f.min && f.value <= f.max, "%s is %v, not %v to %v", f.name, f.value, f.min, f.max)
	}
	return v.Err()
}

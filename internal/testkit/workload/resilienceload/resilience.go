// Package resilienceload holds the shared benchmark work of transport/resilience.
package resilienceload

import (
	"context"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/transport/resilience"
)

// Guarded measures do on one goroutine.
func Guarded(b *testing.B, do func(context.Context) error) {
	b.Helper()
	ctx := b.Context()
	b.ReportAllocs()
	for b.Loop() {
		workload.Check(b, do(ctx))
	}
}

// Policy measures a rate limiter, a breaker and a retry around a function that succeeds. The limiter never waits.
func Policy(b *testing.B) {
	b.Helper()
	limiter, err := resilience.NewTokenBucket(resilience.TokenBucketConfig{Rate: 1e7, Burst: 1e9})
	workload.Check(b, err)
	breaker, err := resilience.NewBreaker(resilience.BreakerConfig{})
	workload.Check(b, err)
	retry, err := resilience.NewRetry(resilience.RetryConfig{})
	workload.Check(b, err)
	policy := resilience.Policy{Limiter: limiter, Breaker: breaker, Retry: retry}
	work := func(context.Context) error { return nil }
	Guarded(b, func(ctx context.Context) error { return policy.Do(ctx, work) })
}

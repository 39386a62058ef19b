package resilience_test

import (
	"context"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/resilienceload"
	"github.com/coterie-go/coterie/transport/resilience"
)

// One operation is a successful call through a rate limiter, a breaker and a retry.
func BenchmarkPolicy(b *testing.B) { resilienceload.Policy(b) }

// One operation is a successful call through a breaker alone.
func BenchmarkBreaker(b *testing.B) {
	breaker, err := resilience.NewBreaker(resilience.BreakerConfig{})
	workload.Check(b, err)
	policy, work := resilience.Policy{Breaker: breaker}, func(context.Context) error { return nil }
	resilienceload.Guarded(b, func(ctx context.Context) error { return policy.Do(ctx, work) })
}

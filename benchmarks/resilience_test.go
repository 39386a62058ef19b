package benchmarks

import (
	"context"
	"testing"
	"time"

	"github.com/failsafe-go/failsafe-go"
	"github.com/failsafe-go/failsafe-go/circuitbreaker"
	"github.com/failsafe-go/failsafe-go/ratelimiter"
	"github.com/failsafe-go/failsafe-go/retrypolicy"
	"github.com/sony/gobreaker/v2"

	"github.com/coterie-go/coterie/internal/testkit/workload/resilienceload"
)

// BenchmarkResilience puts a breaker, a retry and a rate limiter around a function that succeeds; gobreaker is a breaker
// alone.
func BenchmarkResilience(b *testing.B) {
	work := func(context.Context) error { return nil }
	b.Run("impl=coterie", resilienceload.Policy)
	b.Run("impl=failsafe", func(b *testing.B) {
		retry := retrypolicy.NewBuilder[any]().WithMaxRetries(2).WithBackoff(10*time.Millisecond, time.Second).Build()
		breaker := circuitbreaker.NewBuilder[any]().WithFailureRateThreshold(0.5, 20, 10*time.Second).Build()
		limiter := ratelimiter.NewBurstyBuilder[any](1<<40, time.Second).Build()
		executor := failsafe.With[any](limiter, retry, breaker)
		resilienceload.Guarded(b, func(ctx context.Context) error {
			return executor.WithContext(ctx).Run(func() error { return work(ctx) })
		})
	})
	b.Run("impl=gobreaker", func(b *testing.B) {
		breaker := gobreaker.NewCircuitBreaker[struct{}](gobreaker.Settings{Interval: 10 * time.Second})
		resilienceload.Guarded(b, func(ctx context.Context) error {
			_, err := breaker.Execute(func() (struct{}, error) { return struct{}{}, work(ctx) })
			return err
		})
	})
}

package resilience

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestMetricsOfAPolicyShowEachRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Policy
		require.Zero(t, p.Metrics())
		p.Limiter, _ = NewSlidingWindow(SlidingWindowConfig{Limit: 3, Window: time.Hour})
		p.Bulkhead, _ = NewBulkhead(BulkheadConfig{Max: 1, Queue: 1})
		p.Concurrency, _ = NewConcurrency(ConcurrencyConfig{Max: 1})
		p.Breaker, _ = NewBreaker(BreakerConfig{MinCalls: 1})
		ctx, cancel := context.WithCancel(t.Context())
		for range 4 {
			go p.Do(t.Context(), func(context.Context) error { <-ctx.Done(); return coterie.ErrNoQuorum })
			time.Sleep(time.Second)
		}
		_, err := p.Concurrency.Acquire()
		require.ErrorIs(t, err, ErrLimited)
		require.Equal(t, Metrics{
			Limiter:     LimiterMetrics{Refused: 1},
			Bulkhead:    BulkheadMetrics{Max: 1, InFlight: 1, Waiting: 1, OldestAge: 3 * time.Second, Refused: 1},
			Concurrency: ConcurrencyMetrics{Limit: 1, InFlight: 1, Refused: 1},
		}, p.Metrics())
		cancel()
		synctest.Wait()
		require.Equal(t, BreakerMetrics{State: Open, Opened: 1, Refused: 1}, p.Metrics().Breaker)
		require.Equal(t, BulkheadMetrics{Max: 1, Refused: 1}, p.Metrics().Bulkhead)
	})
}

func TestMetricsOfRetriesTokensAndShedWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Policy
		p.Retry, _ = NewRetry(RetryConfig{MaxTries: 100})
		p.Limiter, _ = NewTokenBucket(TokenBucketConfig{Rate: 1e-3})
		for _, want := range []error{coterie.ErrOverloaded, ErrLimited} {
			require.ErrorIs(t, p.Do(t.Context(), func(context.Context) error { return coterie.ErrOverloaded }), want)
		}
		require.Equal(t, Metrics{Limiter: LimiterMetrics{Refused: 1}, Retry: RetryMetrics{Retries: 10, OverBudget: 1}}, p.Metrics())
	})
	s, _ := NewShedder(ShedderConfig{Capacity: 2})
	require.NoError(t, s.Admit(Normal))
	require.ErrorIs(t, s.Admit(Background+1), ErrShed)
	rejected := map[Priority]uint64{Critical: 0, Normal: 0, Sheddable: 0, Background: 1}
	require.Equal(t, ShedderMetrics{Capacity: 2, InFlight: 1, Refused: rejected}, s.Metrics())
}

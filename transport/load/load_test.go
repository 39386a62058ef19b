package load

import (
	"context"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestPauseOfTheServiceShowsInTheP99(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		var intervals, calls uint64
		progress := func(r Report) { intervals, calls = intervals+1, calls+r.Calls }
		r, err := Run(t.Context(), Config{Rate: 1000, Duration: 10 * time.Second, Progress: progress}, func(context.Context) error {
			if now := time.Since(start); now >= 5*time.Second {
				time.Sleep(6*time.Second - now)
			}
			time.Sleep(time.Millisecond)
			return nil
		})
		require.NoError(t, err)
		require.InEpsilon(t, 900*time.Millisecond, r.Latency.Quantile(0.99), 0.032)
		require.InEpsilon(t, time.Millisecond, r.Latency.Quantile(0.5), 0.032)
		require.Equal(t, 1000.0, r.Rate())
		require.False(t, r.RateMissed())
		require.Equal(t, []uint64{10, 10000}, []uint64{intervals, calls})
	})
}

func TestLatencyCountsFromThePlannedArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late := &runner{
			cfg: Config{Rate: 1, Duration: time.Second, MaxInFlight: 1}, call: func(context.Context) error { return nil },
			start: time.Now().Add(-time.Minute), planned: make(chan time.Duration, 1), interval: newReport(),
		}
		late.generate(t.Context())
		require.Equal(t, 60.0, late.interval.Latency.SumSeconds())
		require.Contains(t, late.interval.String(), "up to 1m0s late")
	})
}

// See grafana/k6#2837.
func TestArrivalsBeyondMaxInFlightAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := Run(t.Context(), Config{Rate: 100, Duration: time.Second, MaxInFlight: 10, Timeout: 495 * time.Millisecond}, hang)
		require.NoError(t, err)
		require.Equal(t, []uint64{20, 20, 20, 0}, []uint64{r.Calls, r.Errors, r.ErrorLatency.Count(), r.Latency.Count()})
		require.ErrorIs(t, r.FirstError, context.DeadlineExceeded)
		require.Zero(t, r.Rate())
		require.Contains(t, r.String(), "rate missed: 80 arrivals dropped")
	})
}

func TestCancelReturnsTheReportSoFar(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
		defer cancel()
		r, err := Run(ctx, Config{Rate: 1, Duration: math.MaxInt64}, hang)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.EqualValues(t, 3, r.Calls)
		require.Equal(t, 2500*time.Millisecond, r.Elapsed)
	})
}

func TestPoissonGapsAreExponentialAndFollowTheSeed(t *testing.T) {
	cfg := Config{Rate: 1000, Duration: 20 * time.Second, Poisson: true, Seed: 1}
	times := slices.Collect(cfg.arrivals)
	require.Equal(t, times, slices.Collect(cfg.arrivals))
	require.InEpsilon(t, 20000, len(times), 0.03)
	long := 0
	for i := 1; i < len(times); i++ {
		if times[i]-times[i-1] > time.Millisecond {
			long++
		}
	}
	require.InEpsilon(t, 20000/math.E, long, 0.03)
}

func TestRunRejectsBadInput(t *testing.T) {
	for _, rate := range []float64{0, -1, math.NaN(), math.Inf(1)} {
		_, err := Run(t.Context(), Config{Rate: rate, MaxInFlight: -1, Timeout: -1, Interval: -1}, hang)
		require.Regexp(t, "(?s)Rate.*Duration.*MaxInFlight.*Timeout.*Interval", err)
	}
	_, err := Run(t.Context(), Config{Rate: 1, Duration: 1}, nil)
	require.ErrorContains(t, err, "nil")
}

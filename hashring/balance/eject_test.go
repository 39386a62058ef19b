package balance

import (
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// The twin's Eject has no habits, and keeps the backend whenever the other Eject has panicked.
func TestEjectMayReadStatsAndPanic(t *testing.T) {
	testsize.Checks(t, 100, 10_000)
	rapid.Check(t, func(t *rapid.T) {
		var callback habittest.Callback
		now, panicked, policy := time.Unix(1, 0), false, AfterFailures[int](2, time.Second)
		start := func(eject func(int, Stats) time.Duration) *RoundRobin[int] {
			r, err := NewRoundRobin(Config[int]{Eject: eject, Now: func() time.Time { return now }}, 0, 1, 2)
			require.NoError(t, err)
			return r
		}
		all := func(r *RoundRobin[int]) (stats [3]Stats) {
			for b := range stats {
				stats[b], _ = r.Stats(b)
			}
			return stats
		}
		subject := start(func(b int, s Stats) time.Duration {
			callback.Run()
			return policy(b, s)
		})
		callback.Read = func() { all(subject) }
		twin := start(func(b int, s Stats) time.Duration {
			if panicked {
				return 0
			}
			return policy(b, s)
		})
		for range 40 {
			now = now.Add(300 * time.Millisecond)
			got, err := subject.Pick("")
			want, wantErr := twin.Pick("")
			require.Equal(t, wantErr, err)
			if err != nil {
				continue
			}
			result := Result{Err: rapid.SampledFrom([]error{nil, io.EOF, io.EOF}).Draw(t, "result")}
			panicked = callback.Do(t, func() { got.Done(result) })
			want.Done(result)
			require.Equal(t, all(twin), all(subject))
		}
	})
}

func TestRequestsThatFailTogetherEjectOnce(t *testing.T) {
	var calls atomic.Int64
	r, err := NewRoundRobin(Config[int]{Eject: func(int, Stats) time.Duration {
		calls.Add(1)
		time.Sleep(300 * time.Microsecond) // users' code takes time
		return time.Hour
	}}, 0)
	require.NoError(t, err)
	requests := make([]Picked[int], 20)
	for i := range requests {
		requests[i], err = r.Pick("")
		require.NoError(t, err)
	}
	var running sync.WaitGroup
	for _, request := range requests {
		running.Go(func() { request.Done(Result{Err: io.EOF}) })
	}
	running.Wait()
	stats, _ := r.Stats(0)
	require.Equal(t, []int{1, 1, len(requests)}, []int{int(calls.Load()), stats.Ejections, stats.Failures})
}

// Each change that overlaps Eject must have the effect that it has after the ejection.
func TestChangesDuringEjectCountAfterIt(t *testing.T) {
	for name, wantFailures := range map[string]int{"SetHealthy": 0, "success": 1} {
		t.Run(name, func(t *testing.T) {
			var r *RoundRobin[int]
			var success Picked[int]
			var running sync.WaitGroup
			r, err := NewRoundRobin(Config[int]{Eject: func(int, Stats) time.Duration {
				if name == "SetHealthy" {
					require.NoError(t, r.SetHealthy(0, true))
				} else {
					running.Go(func() { success.Done(Result{}) })
					time.Sleep(time.Millisecond) // users' code takes time
				}
				return time.Hour
			}}, 0)
			require.NoError(t, err)
			success, err = r.Pick("")
			require.NoError(t, err)
			failure, err := r.Pick("")
			require.NoError(t, err)
			failure.Done(Result{Err: io.EOF})
			running.Wait()
			stats, _ := r.Stats(0)
			require.Equal(t, wantFailures, stats.Failures)
			require.Equal(t, wantFailures > 0, stats.Ejected)
		})
	}
}

package backoff

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestExactDoublesUpToLongest(t *testing.T) {
	p := Policy{First: 3, Longest: 20}
	for earlier, want := range map[int]time.Duration{-1: 3, 0: 3, 1: 6, 2: 12, 3: 20, 64: 20, math.MaxInt: 20} {
		require.Equal(t, want, p.Exact(earlier), "after %d pauses", earlier)
	}
	require.EqualValues(t, 2, Policy{First: 3, Longest: 2}.Exact(0))
	require.EqualValues(t, math.MaxInt64, Policy{First: time.Hour, Longest: math.MaxInt64}.Exact(40))
}

func TestPauseCoversTheUpperHalf(t *testing.T) {
	seen := map[time.Duration]bool{}
	for range 200 {
		seen[Policy{2, 100}.Pause(1)] = true
	}
	require.Equal(t, map[time.Duration]bool{2: true, 3: true, 4: true}, seen)
	require.Zero(t, Policy{}.Pause(0))
}

func TestWaitEndsWithThePauseOrTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		p, start := Policy{First: time.Second, Longest: time.Hour}, time.Now()
		require.NoError(t, p.Wait(ctx, 2))
		require.WithinRange(t, time.Now(), start.Add(2*time.Second), start.Add(4*time.Second))
		require.ErrorIs(t, p.Wait(ctx, 20), context.DeadlineExceeded)
		require.Equal(t, time.Minute, time.Since(start))
	})
}

package consensus

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// busyGatherer has given a batch of two callers to the core.
func busyGatherer(t *testing.T, lastSync time.Duration) (g *gatherer, resumed *atomic.Int64) {
	t.Helper()
	resumed = new(atomic.Int64)
	g = &gatherer{lastSync: lastSync, resume: func() { resumed.Add(1) }}
	g.enter()
	g.enter()
	require.False(t, g.hold(), "the first batch has nobody to wait for")
	return g, resumed
}

func TestABatchWaitsForTheLastEarlierCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, resumed := busyGatherer(t, time.Millisecond)
		g.enter()
		require.True(t, g.hold())
		g.leave()
		require.Zero(t, resumed.Load())
		g.leave()
		require.EqualValues(t, 1, resumed.Load())
		time.Sleep(time.Second)
		require.EqualValues(t, 1, resumed.Load(), "the timer does not resume the batch again")
		require.False(t, g.hold())
	})
}

func TestABatchWaitsNoLongerThanASync(t *testing.T) {
	for lastSync, limit := range map[time.Duration]time.Duration{time.Millisecond: time.Millisecond, time.Minute: maxGatherWait} {
		synctest.Test(t, func(t *testing.T) {
			g, resumed := busyGatherer(t, lastSync)
			require.True(t, g.hold())
			time.Sleep(limit - time.Nanosecond)
			require.Zero(t, resumed.Load())
			time.Sleep(time.Nanosecond)
			synctest.Wait()
			require.EqualValues(t, 1, resumed.Load())
			require.False(t, g.hold())
		})
	}
}

func TestNoBatchWaitsForAFastJournal(t *testing.T) {
	g, _ := busyGatherer(t, minSharedSync-1)
	require.False(t, g.hold())
}

func TestWaitsInVainBecomeRareUntilOneSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := busyGatherer(t, time.Millisecond)
		waits := 0
		for range 2 * retryEvery {
			if g.hold() {
				waits++
				time.Sleep(time.Second)
				require.False(t, g.hold())
			}
		}
		require.Equal(t, maxMisses+1, waits)

		require.True(t, g.hold())
		g.enter()
		g.leave()
		g.leave()
		require.False(t, g.hold())
		require.True(t, g.hold(), "the next batch waits again")
	})
}

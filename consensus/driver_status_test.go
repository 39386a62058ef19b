package consensus

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
)

func TestSlowReaderMissesNoLoss(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h leaderHistory
		var current, last Leader
		var seen uint64
		for range 4 {
			for range rapid.SampledFrom([]int{1, 2, keptLeaders - 1, 2 * keptLeaders}).Draw(t, "changes") {
				current = Leader{ID: rapid.SampledFrom([]coterie.NodeID{"a", "b", ""}).Draw(t, "leader"), Term: current.Term + 1}
				h.add(current)
			}
			for _, l := range h.after(seen) {
				require.True(t, l.ID == "" || l.ID != last.ID, "no loss stands between %v and %v", last, l)
				require.GreaterOrEqual(t, l.Term, last.Term)
				last = l
			}
			seen = h.count
			require.Equal(t, current, last)
			require.Empty(t, h.after(seen))
			require.LessOrEqual(t, len(h.newest), keptLeaders)
		}
	})
}

func TestDriverMetricsShowWaitingAndFinishedProposals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{})
		r.mustDo(t, func(s *solo) { s.hold = true })
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		go r.Propose(ctx, []byte("1"))
		time.Sleep(time.Second)
		go r.Propose(t.Context(), []byte("1"))
		time.Sleep(time.Second / 2)
		m := r.DriverMetrics()
		require.Equal(t, 2, m.Pending)
		require.Equal(t, 1500*time.Millisecond, m.OldestAge)

		time.Sleep(2500 * time.Millisecond)
		require.Equal(t, 3*time.Second, r.DriverMetrics().OldestAge, "the first caller has given up")
		r.mustDo(t, (*solo).release)
		synctest.Wait()
		m = r.DriverMetrics()
		require.Zero(t, m.Pending)
		require.Zero(t, m.OldestAge)
		require.EqualValues(t, 1, m.Failed)
		require.EqualValues(t, 1, m.CommitLatency.Count(), "a failure has no latency")
		require.InDelta(t, 3, m.CommitLatency.SumSeconds(), 1e-9)
		require.Positive(t, m.Host.Syncs)
		require.Equal(t, m.Host.Syncs, m.Host.SyncLatency.Count())
		require.True(t, m == r.DriverMetrics(), "nothing has happened")
	})
}

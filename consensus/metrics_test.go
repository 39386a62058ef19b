package consensus

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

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

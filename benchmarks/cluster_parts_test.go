package benchmarks

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestClusterViewIgnoresLaterCommands(t *testing.T) {
	const size = 8 * clusterPageBytes
	state := newClusterState(size)
	state.apply(clusterCommand(1, clusterSlotBytes))
	want := state.summary()
	view := state.freeze()
	for number := range uint64(100) {
		state.apply(clusterCommand(number, clusterSlotBytes))
	}
	require.NotEqual(t, want.Pages, state.summary().Pages)

	var file bytes.Buffer
	require.NoError(t, view(&file))
	restored := newClusterState(size)
	require.NoError(t, restored.restore(&file))
	require.Equal(t, want, restored.summary())
}

// The pause delays half of the arrivals, and most of them find no idle caller.
func TestClusterLatencyCountsFromThePlannedArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := time.Now().Add(10 * time.Second)
		load := clusterLoad{duration: 20 * time.Second, inFlight: clusterMostCallers, propose: func(uint64) error {
			time.Sleep(time.Until(resume))
			return nil
		}}
		const rate = 4 * clusterMostCallers
		figures := load.run(rate)
		require.InDelta(t, 9.8, figures.P99.Seconds(), 0.01)
		require.InDelta(t, rate, figures.Rate, 1)
		require.Equal(t, 20*rate, figures.Committed)
	})
}

func TestClusterRejectionsCountAsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		load := clusterLoad{duration: time.Second, inFlight: clusterMostCallers, propose: func(uint64) error {
			if calls.Add(1) > 90 {
				return errors.New("refused")
			}
			return nil
		}}
		want := clusterFigures{Rate: 90, P99: time.Second + clusterGrace, Committed: 90, Unfinished: 10}
		require.Equal(t, want, load.run(100))
		load.callers.Wait()
	})
}

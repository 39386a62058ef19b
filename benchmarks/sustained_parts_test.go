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

func TestSustainedViewIgnoresLaterCommands(t *testing.T) {
	const size = 8 * sustainedPageBytes
	state := newSustainedState(size)
	state.apply(sustainedCommand(1))
	want := state.summary()
	view := state.freeze()
	for number := range uint64(100) {
		state.apply(sustainedCommand(number))
	}
	require.NotEqual(t, want.Pages, state.summary().Pages)

	var file bytes.Buffer
	require.NoError(t, view(&file))
	restored := newSustainedState(size)
	require.NoError(t, restored.restore(&file))
	require.Equal(t, want, restored.summary())
}

// The pause delays half of the arrivals, and most of them find no idle caller.
func TestSustainedLatencyCountsFromThePlannedArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := time.Now().Add(10 * time.Second)
		load := sustainedLoad{duration: 20 * time.Second, propose: func([]byte) error {
			time.Sleep(time.Until(resume))
			return nil
		}}
		const rate = 4 * sustainedCallers
		figures := load.run(rate)
		require.InDelta(t, 9.8, figures.P99.Seconds(), 0.01)
		require.InDelta(t, rate, figures.Rate, 1)
		require.Equal(t, 20*rate, figures.Committed)
	})
}

func TestSustainedRejectionsCountAsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		load := sustainedLoad{duration: time.Second, propose: func([]byte) error {
			if calls.Add(1) > 90 {
				return errors.New("refused")
			}
			return nil
		}}
		want := sustainedFigures{Rate: 90, P99: time.Second + sustainedGrace, Committed: 90, Unfinished: 10}
		require.Equal(t, want, load.run(100))
		load.callers.Wait()
	})
}

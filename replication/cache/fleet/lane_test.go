package fleet

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

const (
	bulkBytes = 2 * frameBytes
	bulkCount = 200
	oneWay    = lease / 20
)

// startBulk begins calls with large values from b to the home a. The window holds four values. It returns the number of
// open calls.
func startBulk(t *testing.T, op kind, cfg CoreConfig) (w *world, open *int) {
	t.Helper()
	w, open = newWorld(t, sim.Config{Link: sim.Link{Latency: sim.Fixed(oneWay)}}, cfg), new(bulkCount)
	w.node("a").links.maxWindow, w.node("b").links.maxWindow = 4*bulkBytes, 4*bulkBytes
	w.watched = nil
	value := strings.Repeat("x", bulkBytes)
	for _, key := range keysAt("a", bulkCount+1, everyone...)[1:] {
		w.database[key] = value
		w.start("b", op, key, value, func(r Result) {
			require.NoError(t, r.Err)
			*open--
		})
	}
	return w, open
}

func TestBulkWaitsForItsWindowAndSmallValuesPass(t *testing.T) {
	for _, op := range []kind{kindGet, kindSet} {
		w, open := startBulk(t, op, CoreConfig{FallbackAfter: lease / 2})
		w.run(3 * oneWay / 2)
		require.EqualValues(t, 4, w.Stats().Bytes/bulkBytes)
		small := keysAt("a", 1, everyone...)[0]
		for _, op := range []kind{kindGet, kindSet} {
			require.Less(t, w.write("b", op, small, strings.Repeat("x", frameBytes)), 5*oneWay, "a write may recall a copy")
		}
		require.NoError(t, w.RunUntil(func() bool { return *open == 0 }, 10*lease))
		require.InEpsilon(t, bulkCount*bulkBytes, w.Stats().Bytes, 0.02)
	}
}

func TestBulkGoesOnAfterItsMarksAreLost(t *testing.T) {
	for _, op := range []kind{kindGet, kindSet} {
		w, open := startBulk(t, op, CoreConfig{})
		w.run(lease)
		w.Cut("a", "b")
		w.After(lease, w.Heal)
		require.NoError(t, w.RunUntil(func() bool { return *open == 0 }, 10*lease))
		require.InEpsilon(t, bulkCount*bulkBytes, w.Stats().Bytes, 0.05)
	}
}

func TestQueuedRepliesAreBoundedAndEndWithTheirReader(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	a, value := w.node("a"), make([]byte, 1<<20)
	w.Cut("a", "b")
	w.Cut("a", "c")
	w.Do("a", func(time.Time, coterie.Core) {
		for _, reader := range []coterie.NodeID{"b", "c"} {
			for id := range uint64(bulkCount) {
				a.sendReply(w.node(reader).self, message{kind: kindReply, id: id, value: value})
			}
		}
	})
	require.EqualValues(t, maxPendingBytes*3/2, a.links.replyBytes, "half of the limit, and half of the rest")
	w.run(2 * a.cfg.timeout())
	require.Empty(t, a.links.replies)
	require.Zero(t, a.links.replyBytes)
}

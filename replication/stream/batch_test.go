package stream

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// visitors gathers the ids of an hour in one value.
func visitors(d *disk, events []event) *job {
	w := ids(Tumbling(time.Hour))
	w.Add = func(a []int, e event) []int {
		return append(a, e.Value.id, math.MaxInt32, math.MaxInt32, math.MaxInt32)
	}
	return newJob(d, logOf(events, nil)).withWindow(w)
}

func TestGrowingValueWritesBytesInProportion(t *testing.T) {
	written := func(n int) (size uint64) {
		synctest.Test(t, func(t *testing.T) {
			size = visitors(newDisk(), live(upTo(n, 1)...)).runFor(t, seconds(n)).JournalBytes
		})
		return size
	}
	few, many := written(300), written(3000)
	t.Logf("%d and %d bytes", few, many)
	require.Less(t, many, 12*few)
}

func TestLongBatchDelaysNoAwaitAndNoOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := visitors(newDisk(), live(append(make([]int, 900), 1, 3, 5)...))
		build := j.Build
		j.Build = func(events *Flow[event]) {
			build(events)
			events.Each(func(e event) {
				if e.Value.id == 3 {
					j.sink.Emit("now")
				}
			})
		}
		task := must(Start(j.Config))
		defer task.Close()
		durableAfter := func(d time.Duration) int {
			time.Sleep(d)
			return int(task.Metrics().Sources[0].Position)
		}
		require.Equal(t, 900, durableAfter(2100*time.Millisecond))
		asked := time.Now()
		require.NoError(t, task.Await(t.Context(), 0, 901))
		require.Zero(t, time.Since(asked))
		require.Equal(t, 902, durableAfter(time.Second), "an output")
		require.Equal(t, 902, durableAfter(seconds(5)))
		require.Equal(t, 903, durableAfter(quietRecord), "silence")
	})
}

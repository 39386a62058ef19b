package released

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/stream"
)

// addUp runs a task that adds the positions from first to last to its sum. Its source has no earlier events.
func addUp(t *testing.T, dir string, first, last uint64) uint64 {
	var sum stream.Value[uint64]
	read := func(ctx context.Context, r stream.Read) ([]stream.Event[uint64], error) {
		next := r.After + 1
		if next < first || next > last {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return []stream.Event[uint64]{{Value: next, Stamp: stream.Stamp{Position: next}}}, nil
	}
	task, err := stream.Start(stream.Config[uint64]{
		Name: "sum", Sources: []stream.Source[uint64]{{Name: "numbers", Read: read}}, Parts: map[string]stream.Part{"sum": &sum},
		Journal: openLog(t, dir, "a"), Snapshots: openSnapshots(t, dir), SnapshotBytes: 100,
		Build: func(events *stream.Flow[stream.Event[uint64]]) {
			events.Each(func(e stream.Event[uint64]) { sum.Set(sum.Get() + e.Value) })
		},
	})
	require.NoError(t, err)
	require.NoError(t, errors.Join(task.Await(t.Context(), 0, last), task.Close()))
	return sum.Get()
}

func writeTask(t *testing.T, dir string) { addUp(t, dir, 1, 60) }
func checkTask(t *testing.T, dir string) { require.EqualValues(t, 5050, addUp(t, dir, 61, 100)) }

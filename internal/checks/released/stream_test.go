package released

import (
	"context"
	"errors"
	"testing"
	"time"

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

// countSales runs a task over one event a minute, up to a position. A filter keeps each tenth event, and a window counts these
// by the hour. The result has the windows that this run has closed.
func countSales(t *testing.T, dir string, last uint64) (counts []int) {
	type event = stream.Event[time.Time]
	read := func(ctx context.Context, r stream.Read) ([]event, error) {
		if r.After >= last {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		at := writingDay.AddDate(0, 0, -1).Add(time.Duration(r.After) * time.Minute)
		return []event{{Value: at, Stamp: stream.Stamp{Position: r.After + 1, Logged: at}}}, nil
	}
	hourly := stream.Window[event, string, int]{
		Assign: stream.Tumbling(time.Hour),
		Time:   func(e event) time.Time { return e.Value },
		Key:    func(event) string { return "all" },
		Add:    func(n int, _ event) int { return n + 1 },
	}
	task, err := stream.Start(stream.Config[time.Time]{
		Name: "sales", Sources: []stream.Source[time.Time]{{Name: "till", Read: read}},
		Journal: openLog(t, dir, "a"), Snapshots: openSnapshots(t, dir),
		Build: func(events *stream.Flow[event]) {
			sales := stream.FlatMap(events, func(e event, emit func(event)) error {
				if e.Position%10 == 1 {
					emit(e)
				}
				return nil
			})
			hourly.On(sales, "hourly").Each(func(p stream.Pane[string, int]) { counts = append(counts, p.Value) })
		},
	})
	require.NoError(t, err)
	require.NoError(t, errors.Join(task.Await(t.Context(), 0, last), task.Close()))
	return counts
}

func writeSales(t *testing.T, dir string) { require.Equal(t, []int{6}, countSales(t, dir, 89)) }
func checkSales(t *testing.T, dir string) { require.Equal(t, []int{6}, countSales(t, dir, 121)) }

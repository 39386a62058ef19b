package stream

import (
	"context"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkRecovery starts a task with a million keys, from a snapshot and a journal in memory.
// The module benchmarks measures the operators.
func BenchmarkRecovery(b *testing.B) {
	const keys = 1_000_000
	d := newDisk()
	j := newJob(d, func(_ context.Context, r Read) (events []event, _ error) {
		if r.After == 2*keys {
			return nil, ErrEnd
		}
		for i := r.After; len(events) < r.Max; i++ {
			events = append(events, event{item{key: strconv.Itoa(int(i % keys))}, Stamp{Position: i + 1}})
		}
		return events, nil
	})
	j.Build = func(events *Flow[event]) { events.Each(j.count) }
	require.NoError(b, j.run())
	for b.Loop() {
		require.NoError(b, j.run())
	}
	b.SetBytes(int64(d.read / b.N))
	require.Equal(b, keys, j.counts.Len())
}

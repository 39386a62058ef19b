package part

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLagIsLongOnlyFarBehind(t *testing.T) {
	const ms = time.Millisecond
	var lag Lag
	for _, step := range []struct {
		name               string
		now                Instant
		applied, committed uint64
		long               bool
	}{
		{"a replay after the start", 100 * ms, 0, 5, true},
		{"caught up", 200 * ms, 5, 5, false},
		{"a write after a pause", 5000 * ms, 5, 6, false},
		{"a steady load", 5200 * ms, 6, 10, false},
		{"the load goes on", 5400 * ms, 10, 20, false},
		{"the goal is overdue", 5700 * ms, 15, 90, true},
		{"the goal is reached late", 5800 * ms, 20, 99, true},
		{"the next goal is reached in time", 5900 * ms, 99, 100, false},
	} {
		lag.Note(step.now, step.applied, step.committed, time.Second)
		require.Equal(t, step.long, lag.Long(step.now), step.name)
	}
}

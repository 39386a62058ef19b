package pace

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// group is a node whose syncs take 10 ms, and whose batches are committed a while after.
type group struct {
	Pace
	now  time.Time
	last uint64
}

func (g *group) batch(committedAfter time.Duration) {
	g.last++
	g.Appended(g.now, g.last)
	g.now = g.now.Add(10 * time.Millisecond)
	g.Saved(g.now, g.last)
	g.now = g.now.Add(committedAfter)
	g.Committed(g.now, g.last)
}

func TestGathersWhileCommitsAreSoon(t *testing.T) {
	g := &group{now: time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)}
	require.False(t, g.Gathers(g.now, false, 1), "nothing was measured")
	g.batch(20 * time.Millisecond)
	require.False(t, g.Gathers(g.now, false, 1), "nothing is in progress")
	g.Appended(g.now, 9)
	require.True(t, g.Gathers(g.now, false, 1))
	require.False(t, g.Gathers(g.now, false, gatherBytes))
	require.Zero(t, g.Deadline(), "its own sync is in progress")
	g.now = g.now.Add(10 * time.Millisecond)
	g.Saved(g.now, 9)
	require.Equal(t, g.now.Add(20*time.Millisecond), g.Deadline())
	require.True(t, g.Gathers(g.Deadline().Add(-1), false, 1))
	require.False(t, g.Gathers(g.Deadline(), false, 1))
	require.False(t, g.Gathers(g.now, false, 1), "it has given up until a commit is soon")
	g.Committed(g.Deadline().Add(1), 9)
	g.last = 9
	g.batch(21 * time.Millisecond)
	g.Appended(g.now, 11)
	require.False(t, g.Gathers(g.now, false, 1), "the last commit was late")
}

// Commits are told before the commands that have come are appended, but commands wait for that once only.
func TestCommitsAreToldFirst(t *testing.T) {
	var p Pace
	now := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	require.True(t, p.Gathers(now, true, 1))
	require.False(t, p.Gathers(now, true, 1))
	require.True(t, p.Gathers(now, true, 1))
	require.False(t, p.Gathers(now, false, 1))
}

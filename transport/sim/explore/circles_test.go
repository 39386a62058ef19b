package explore_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/sim/explore"
)

// Node a sends a job once, and asks until the job is done.
func TestPollingForALostMessageIsAnError(t *testing.T) {
	m := reactors(func(r *reactor, now time.Time, input string) {
		switch input {
		case "call":
			r.tell("job")
			fallthrough
		case "timer", "is ":
			r.tell("ask")
			r.Wake(now.Add(time.Second))
		case "ask":
			r.tell("is " + r.shown)
		case "job", "is done":
			r.shown = "done"
		}
	}, "a")
	m.Finally = nobodyShows("")
	require.True(t, explore.Run(t, m).Complete(), "each run can leave the circle")

	m.Losses = 1
	result, err := explore.Check(m)
	require.ErrorIs(t, err, errUnwanted)
	require.ErrorContains(t, err, "after 2 steps, messages circle forever")
	require.ErrorContains(t, err, `b lose from a: "job"`)
	require.False(t, result.Complete())
}

func TestTokenMayCircleWhenTheWorkIsDone(t *testing.T) {
	m := reactors(func(r *reactor, _ time.Time, input string) {
		if input != "start" {
			r.shown = "done"
			r.tell("token")
		}
	}, "a")
	m.Losses = 1 // lets some runs end
	m.Finally = func(views []string) error { return nobodyShows("")(views[:1]) }
	require.True(t, explore.Run(t, m).Complete())
}

// The token of a lone caller circles. Symmetric leaves out the run in which b is that caller.
func TestSymmetricHidesNoCircle(t *testing.T) {
	m := reactors(func(r *reactor, _ time.Time, input string) {
		switch {
		case input == "call" && r.shown == "":
			r.shown = "leader"
			r.tell("follow")
		case input == "follow" && r.shown == "":
			r.shown = "follower"
			r.tell("token")
		case input == "token":
			r.tell("token")
		}
	}, "a", "b")
	m.Finally = func(views []string) error { return nobodyShows("follower")(views[:1]) }
	for _, m.Symmetric = range []bool{false, true} {
		_, err := explore.Check(m)
		require.ErrorContains(t, err, "messages circle forever", "Symmetric: %v", m.Symmetric)
	}
}

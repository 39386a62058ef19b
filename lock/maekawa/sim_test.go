package maekawa

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock/internal/peertest"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

var peers = peertest.IDs

// newWorld makes a group of n whose Config is changed by a test.
func newWorld(t *testing.T, n int, world sim.Config, cfg Config) *peertest.World {
	t.Helper()
	w := peertest.New(t, n, world, func(id coterie.NodeID, peers []coterie.NodeID) (*Core, error) {
		cfg.ID, cfg.Peers = id, peers
		return NewCore(cfg)
	})
	w.Hold = func() time.Duration { return time.Duration(w.Rand().Int64N(int64(3 * time.Millisecond))) }
	return w
}

// run plays a schedule of faults among nodes that contend, then waits for all that wait to enter.
func run(t *testing.T, seed uint64, n int, trace *sim.Trace) error {
	t.Helper()
	w := newWorld(t, n, sim.Config{
		Seed: seed, MaxSkew: time.Second, MaxDrift: 200, Trace: trace,
		Link: sim.Link{Loss: 0.02, Duplicate: 0.05, Reorder: 0.05}, Disk: sim.Disk{Crash: 0.0005},
	}, Config{})
	if err := w.Disturb(sim.Limits{Length: 4 * time.Second}, "a", "b"); err != nil {
		return err
	}
	return w.Each(time.Minute, "a", "b")
}

func TestExclusionAndProgressUnderAllFaults(t *testing.T) {
	simtest.Seeds(t, testsize.N(30, 5000), func(t *testing.T, seed uint64) {
		require.NoError(t, run(t, seed, []int{3, 4, 5, 7}[seed%4], nil))
	})
}

// In the runs of these seeds an arbiter restarts while its grant is in use.
func TestGrantSurvivesARestart(t *testing.T) {
	for _, seed := range []uint64{17, 70} {
		require.NoError(t, run(t, seed, 7, nil))
	}
}

func TestSameSeedSameTrace(t *testing.T) {
	simtest.RequireDeterministic(t, func(trace *sim.Trace) { require.NoError(t, run(t, 3, 7, trace)) })
}

// settled waits until the nodes have agreed on their list, and returns how many messages that took.
func settled(t *testing.T, w *peertest.World) uint64 {
	t.Helper()
	require.NoError(t, w.Run(time.Second))
	for _, id := range w.IDs {
		require.Empty(t, w.Core(id).(*Core).untold)
	}
	return w.Stats().Sent
}

// contend lets all nodes enter one name so many times each, as fast as they can, on links without faults.
func contend(t *testing.T, seed uint64, n, times int) (perVoter float64) {
	t.Helper()
	ids := peers(n)
	var link sim.Link
	if seed%4 == 3 { // a heavy tail: messages overtake each other
		link.Latency = sim.LogNormal(0, time.Millisecond, 1)
	}
	spread := []time.Duration{time.Microsecond, 5 * time.Millisecond, 50 * time.Millisecond}[seed%3]
	w := newWorld(t, n, sim.Config{Seed: seed, Link: link}, Config{Resend: time.Hour})
	k := 0
	for _, id := range ids {
		k += len(Quorums(ids)[id]) - 1
	}
	before := settled(t, w)
	for i := range times {
		for _, id := range ids {
			w.After(time.Duration(w.Rand().Int64N(int64(spread))), func() { w.Request(id, "a") })
		}
		require.NoError(t, w.RunUntil(func() bool { return len(w.Order) == (i+1)*n && w.Quiet() }, 10*time.Minute))
	}
	require.NoError(t, w.Run(time.Second))
	return float64(w.Stats().Sent-before) / float64(k*times)
}

// Section 5 of the paper: 3 messages for each arbiter at light demand, 5 at most at heavy demand; and no deadlock: with an
// hour until messages are sent again, ten minutes must do.
func TestContendedAtMostFiveMessagesForEachArbiterAndNoDeadlock(t *testing.T) {
	worst := 0.0
	simtest.Seeds(t, testsize.N(60, 10_000), func(t *testing.T, seed uint64) {
		n := []int{3, 4, 6, 7, 9, 13, 25}[seed%7]
		got := contend(t, seed, n, 4)
		worst = max(worst, got)
		require.GreaterOrEqual(t, got, 3.0)
		require.LessOrEqual(t, got, 5.0)
	})
	t.Logf("at most %.2f messages for each arbiter", worst)
}

func TestUncontendedExactlyThreeMessagesForEachArbiter(t *testing.T) {
	for _, n := range []int{1, 2, 3, 4, 7, 9, 13, 25} {
		w := newWorld(t, n, sim.Config{Seed: uint64(n)}, Config{})
		want := settled(t, w)
		for _, id := range w.IDs {
			want += 3 * uint64(len(Quorums(w.IDs)[id])-1)
			w.Request(id, "a")
			require.NoError(t, w.RunUntil(w.Quiet, time.Second))
			require.NoError(t, w.Run(time.Second)) // nothing is sent again
			require.Equal(t, want, w.Stats().Sent, "n=%d", n)
		}
	}
}

func TestRestartedHolderIsAskedAndItsTokenOvertaken(t *testing.T) {
	w := newWorld(t, 3, sim.Config{Seed: 1}, Config{})
	w.Hold = func() time.Duration { return time.Hour }
	w.Request("n00", "a")
	require.NoError(t, w.RunUntil(func() bool { return len(w.Order) == 1 }, time.Second))
	w.Crash("n00")
	w.Request("n01", "a")
	require.NoError(t, w.Run(5*time.Second))
	require.Len(t, w.Order, 1, "a holder that is down blocks")
	w.Restart("n00")
	require.NoError(t, w.RunUntil(func() bool { return len(w.Order) == 2 }, time.Second))
}

func TestNamesBeyondTheLimitWaitForRoom(t *testing.T) {
	w := newWorld(t, 3, sim.Config{Seed: 1}, Config{MaxNames: 2})
	most := 0
	w.Invariant("limit", func(*sim.World) error {
		most = max(most, len(w.Core("n00").(*Core).requests))
		return nil
	})
	var names []string
	for i := range 20 {
		names = append(names, fmt.Sprint(i))
	}
	require.NoError(t, w.Each(time.Minute, names...))
	require.Len(t, w.Order, 60)
	require.Equal(t, 2, most)
}

// Releases that are lost leave names behind at arbiters. They are found when there are many.
func TestLostReleasesDoNotFillTheArbiters(t *testing.T) {
	w := newWorld(t, 3, sim.Config{Seed: 1, Link: sim.Link{Loss: 0.3}}, Config{MaxNames: 8})
	for i := range 300 {
		w.Request("n00", fmt.Sprint(i))
		require.NoError(t, w.RunUntil(w.Quiet, time.Minute))
	}
	require.Less(t, len(w.Core("n01").(*Core).arbiters), 30)
}

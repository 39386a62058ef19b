package suzuki

import (
	"slices"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/internal/peertest"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
	"github.com/stretchr/testify/require"
)

// newWorld makes a group whose tokens are regenerated when they are lost for so long; negative is never.
func newWorld(t *testing.T, cfg sim.Config, n int, lost time.Duration) *peertest.World {
	t.Helper()
	w := peertest.New(t, n, cfg, func(id coterie.NodeID, peers []coterie.NodeID) (*Core, error) {
		return NewCore(Config{ID: id, Peers: peers, Lost: lost, MaxNames: 8})
	})
	if lost >= 0 {
		w.Epoch = func(token uint64) uint64 { return token >> seqBits }
	}
	w.Hold = func() time.Duration { return time.Duration(w.Rand().IntN(5)) * time.Millisecond }
	return w
}

func stormy(seed uint64) sim.Config {
	return sim.Config{Seed: seed, MaxDrift: 200,
		Link: sim.Link{Loss: 0.05, Duplicate: 0.1, Reorder: 0.1}, Disk: sim.Disk{Crash: 0.002}}
}

// Without regeneration there is one holder at every moment, tokens rise at each entry, and when all is healed whoever
// waits enters.
func TestNeverTwo(t *testing.T) {
	simtest.Seeds(t, testsize.N(50, 3000), func(t *testing.T, seed uint64) {
		w := newWorld(t, stormy(seed), 3+int(seed%3), -1)
		require.NoError(t, w.Disturb(sim.Limits{Length: 3 * time.Second, MaxFor: time.Second}, "x", "y"))
		require.NoError(t, w.Each(time.Minute, "x", "y"))
		require.NoError(t, w.Each(time.Minute, "x", "y"))
	})
}

// With regeneration that holds within each epoch, and a majority goes on without the others.
func TestRegenerationUnderFaults(t *testing.T) {
	var made uint64
	simtest.Seeds(t, testsize.N(25, 3000), func(t *testing.T, seed uint64) {
		w := newWorld(t, stormy(seed), 5, 1600*time.Millisecond)
		require.NoError(t, w.Disturb(sim.Limits{Length: 4 * time.Second, MaxFor: 1300 * time.Millisecond}, "x", "y"))
		w.Crash(w.IDs[seed%5])
		w.Crash(w.IDs[(seed+1)%5])
		require.NoError(t, w.Each(5*time.Minute, "x", "y"))
		require.NoError(t, w.Each(5*time.Minute, "x", "y"))
		for _, id := range w.IDs {
			if w.Up(id) {
				made += w.Core(id).(*Core).Stats().Regenerations
			}
		}
	})
	if testsize.FixedSample() {
		require.NotZero(t, made)
	}
}

func TestDeterministic(t *testing.T) {
	simtest.RequireDeterministic(t, func(trace *sim.Trace) {
		cfg := stormy(7)
		cfg.Trace = trace
		require.NoError(t, newWorld(t, cfg, 4, 1600*time.Millisecond).Disturb(sim.Limits{Length: 2 * time.Second}, "x"))
	})
}

// The paper: no message if the token is here, n if it is not; and nothing else on links without faults.
func TestMessagesPerEntry(t *testing.T) {
	for _, n := range []int{1, 2, 3, 9, 25} {
		w := newWorld(t, sim.Config{Seed: 1}, n, 0)
		require.NoError(t, w.Run(time.Second))
		last := coterie.NodeID("")
		for _, id := range w.IDs {
			if w.Core(id).(*Core).name("x").place == here {
				last = id
			}
		}
		for round := range 3 {
			for _, id := range append([]coterie.NodeID{last}, w.IDs...) {
				before := w.Stats().Sent
				w.Request(id, "x")
				require.NoError(t, w.RunUntil(w.Quiet, time.Second))
				require.NoError(t, w.Run(20*time.Millisecond))
				want := uint64(n)
				if id == last {
					want = 0
				}
				require.Equal(t, want, w.Stats().Sent-before, "n=%d round %d", n, round)
				last = id
			}
		}
	}
}

// All at once: n messages for each node but the one that has the token.
func TestMessagesContended(t *testing.T) {
	const n = 9
	w := newWorld(t, sim.Config{Seed: 2}, n, 0)
	require.NoError(t, w.Run(time.Second))
	require.NoError(t, w.Each(time.Second, "x"))
	require.NoError(t, w.Run(time.Second))
	require.EqualValues(t, n*(n-1), w.Stats().Sent)
	for _, id := range w.IDs {
		s := w.Core(id).(*Core).Stats()
		require.Zero(t, s.Repeats+s.Others+s.Regenerations)
	}
}

// entered waits for a node to have entered x and left it.
func entered(t *testing.T, w *peertest.World, id coterie.NodeID, limit time.Duration) {
	t.Helper()
	before := len(w.Order)
	w.Request(id, "x")
	require.NoError(t, w.RunUntil(func() bool { return slices.Contains(w.Order[before:], id) && !w.Holds(id, "x") }, limit))
	require.NoError(t, w.Run(time.Millisecond))
}

// A restart has the token still; without it nobody enters until it is back, if tokens are never regenerated.
func TestTokenSurvivesRestart(t *testing.T) {
	w := newWorld(t, sim.Config{Seed: 3}, 3, -1)
	entered(t, w, "n00", time.Second)
	w.Crash("n00")
	w.Request("n01", "x")
	require.ErrorIs(t, w.RunUntil(w.Quiet, time.Minute), sim.ErrLimit)
	w.Restart("n00")
	require.NoError(t, w.RunUntil(w.Quiet, 2*time.Second))
}

// A holder that is cut off is superseded: its token is lower than the new one, also when it enters again, and it learns so
// when it is back.
func TestForfeited(t *testing.T) {
	w := newWorld(t, sim.Config{Seed: 4}, 3, 0)
	entered(t, w, "n00", time.Second)
	w.Partition(w.IDs[:1], w.IDs[1:])
	entered(t, w, "n01", time.Minute)
	w.Hold = func() time.Duration { return time.Hour }
	w.Request("n00", "x") // with no message
	require.NoError(t, w.RunUntil(func() bool { return w.Holds("n00", "x") }, time.Second))
	require.Less(t, w.Tokens[2], w.Tokens[1])
	require.ErrorIs(t, w.Fence.Check("x", w.Tokens[2]), lock.ErrStale)
	w.Heal()
	require.NoError(t, w.RunUntil(func() bool { return w.Lost == 1 }, 11*time.Second))
	require.False(t, w.Holds("n00", "x"))
}

// A node that was cut off with the idle token is told of the new one when it is back, though nobody asks for it.
func TestTold(t *testing.T) {
	w := newWorld(t, sim.Config{Seed: 5}, 3, 0)
	entered(t, w, "n00", time.Second)
	w.Partition(w.IDs[:1], w.IDs[1:])
	entered(t, w, "n01", time.Minute)
	cut, other := w.Core("n00").(*Core), w.Core("n01").(*Core)
	require.Equal(t, here, cut.names["x"].place)
	w.Heal()
	require.NoError(t, w.RunUntil(func() bool { return cut.names["x"].place == elsewhere }, 11*time.Second))
	require.NoError(t, w.RunUntil(func() bool { return len(other.names["x"].untold) == 0 }, 11*time.Second))
	sent := w.Stats().Sent
	require.NoError(t, w.Run(time.Minute))
	require.Equal(t, sent, w.Stats().Sent)
}

// Several that wait for a token that is lost regenerate it at one time. All of them can talk, so that one holds the name
// at a time, also while the news of the newest epoch is in progress.
func TestRegeneratedAtOneTime(t *testing.T) {
	regenerated := uint64(0)
	simtest.Seeds(t, testsize.N(100, 3000), func(t *testing.T, seed uint64) {
		w := newWorld(t, sim.Config{Seed: seed, Link: sim.Link{Latency: sim.Uniform(time.Millisecond, 30*time.Millisecond)}}, 5, 0)
		entered(t, w, "n00", time.Second)
		w.Crash("n00")
		w.Epoch = nil // one holder of all epochs
		w.Hold = func() time.Duration { return time.Duration(w.Rand().IntN(100)) * time.Millisecond }
		waiting := w.IDs[1:]
		if seed%2 == 0 { // else the others, which wait too, hinder the lower epoch
			waiting = []coterie.NodeID{"n01", "n04"}
		}
		for _, id := range waiting {
			w.Request(id, "x")
		}
		require.NoError(t, w.RunUntil(w.Quiet, time.Minute))
		for _, id := range w.IDs[1:] {
			regenerated += w.Core(id).(*Core).Stats().Regenerations
		}
	})
	if testsize.FixedSample() {
		require.NotZero(t, regenerated)
	}
}

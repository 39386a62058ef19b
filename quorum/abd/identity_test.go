package abd_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/quorum/abd"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// One server after the other comes back with an empty disk, or with an older copy. No write is lost.
func TestServersThatHaveForgottenRecover(t *testing.T) {
	simtest.Seeds(t, testsize.N(3, 2000), func(t *testing.T, seed uint64) {
		w := newWorld(t, worldConfig{sim: sim.Config{Seed: seed, Link: sim.Link{Loss: 0.02}}, system: systems(t)[seed%3], keys: 3})
		require.NoError(t, w.Run(time.Second))
		for range 4 {
			order := w.Rand().Perm(len(w.ids))
			id, late := w.ids[order[0]], w.ids[order[1]]
			older := w.CopyDisk(id)
			w.Crash(id)
			w.Restart(id) // from now on it is an older copy
			require.NoError(t, w.Run(time.Second))
			w.Crash(late) // it misses writes, of which id is one of the last that know
			require.NoError(t, w.Run(300*time.Millisecond))
			w.Crash(id)
			if w.Rand().IntN(2) == 0 {
				w.Wipe(id)
			} else {
				w.RestoreDisk(id, older)
			}
			w.Restart(id)
			w.Restart(late)
			require.NoError(t, w.Run(2*time.Second))
			// Each lost page costs a second, and two servers of the grid are a whole write quorum.
			require.NoError(t, w.RunUntil(func() bool { return !w.Core(id).(*abd.Core).Recovers() }, 10*time.Second))
		}
		w.settle()
		require.Equal(t, consistency.Holds, w.verdict().Verdict)
	})
}

// A journal belongs to one node.
func TestJournalOfAnotherNodeIsRejected(t *testing.T) {
	w := newWorld(t, worldConfig{sim: sim.Config{Seed: 1}, system: systems(t)[0], keys: 3})
	require.NoError(t, w.Run(time.Second))
	core, err := abd.NewCore(abd.Config{ID: w.ids[1], System: systems(t)[0], Seed: 1})
	require.NoError(t, err)
	for _, record := range w.Records(w.ids[0]) {
		if err = core.Replay(record); err != nil {
			break
		}
	}
	require.ErrorContains(t, err, "give each node its own")
}

package ricart

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock/internal/peertest"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/explore"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

func keepingWorld(t *testing.T, n int, cfg sim.Config) *peertest.World {
	t.Helper()
	w := peertest.New(t, n, cfg, func(id coterie.NodeID, peers []coterie.NodeID) (*Core, error) {
		core, err := NewCore(Config{ID: id, Peers: peers, Keep: true, MaxNames: 2})
		core.spare = 3
		return core, err
	})
	peertest.CheckCores(w, (*Core).check)
	return w
}

func disturbKeeping(t *testing.T, seed uint64) error {
	t.Helper()
	w := keepingWorld(t, 2+int(seed%4), sim.Config{
		Seed: seed, Link: sim.Link{Loss: 0.05, Duplicate: 0.1, Reorder: 0.2}, Disk: sim.Disk{Crash: 0.02},
	})
	if err := w.Disturb(sim.Limits{Length: 4 * time.Second, MaxRate: 3}, "x", "y", "z"); err != nil {
		return err
	}
	return w.Each(time.Minute, "x", "y", "z")
}

func TestKeepExcludesAndRaisesTokensUnderFaults(t *testing.T) {
	simtest.Seeds(t, testsize.N(40, 10_000), func(t *testing.T, seed uint64) {
		require.NoError(t, disturbKeeping(t, seed))
	})
}

// Two nodes enter one name twice each.
func TestEveryRunWithKeptPermissions(t *testing.T) {
	m := entries(2)
	m.Nodes, m.Calls = m.Nodes[:2], append(m.Calls[:4:4], m.Calls[6:10]...)
	m.New = func(id coterie.NodeID, _ uint64) coterie.Core {
		core, err := NewCore(Config{ID: id, Peers: m.Nodes, Keep: true})
		require.NoError(t, err)
		return core
	}
	m.Sometimes = func(held []bool) bool { return held[1] }
	m.Crashes, m.Repeats, m.MaxStates = 1, 1, testkit.MaxStates()
	testkit.PinExploration(t, explore.Run(t, m))
}

func TestKeepSendsNothingForASecondEntry(t *testing.T) {
	w := keepingWorld(t, 9, sim.Config{Seed: 1})
	for entries := 1; entries <= 5; entries++ {
		w.Request(w.IDs[3], "x")
		require.NoError(t, w.Run(time.Second))
		require.Len(t, w.Order, entries)
		require.EqualValues(t, 16, w.Stats().Sent)
	}
}

// No repeat is needed either, so a waiting node that gives a permission away asks for it again at once.
func TestKeepSendsAtMostTwoMessagesForEachPeer(t *testing.T) {
	w := keepingWorld(t, 5, sim.Config{Seed: 1})
	w.Hold = func() time.Duration { return time.Millisecond }
	for range 100 {
		sent, entered := w.Stats().Sent, len(w.Order)
		for _, i := range w.Rand().Perm(5)[:1+w.Rand().IntN(5)] {
			w.Request(w.IDs[i], "x")
		}
		require.NoError(t, w.Run(90*time.Millisecond))
		require.True(t, w.Quiet())
		require.LessOrEqual(t, int(w.Stats().Sent-sent), 8*(len(w.Order)-entered))
	}
}

func TestKeepIsComparedAndItsFormatIsPinned(t *testing.T) {
	keeping, plain := newCore(t, "a"), newCore(t, "b")
	keeping.keep = true
	keeping.Request(start, "x")
	plain.Request(start, "x")
	fromKeeping, fromPlain := keeping.Ready(), plain.Ready()
	record, question := fromKeeping.Save[0], fromKeeping.Send[0].Payload
	require.ErrorContains(t, plain.Step(start, "a", question), `Config.Keep is true at "a"`)
	require.ErrorContains(t, keeping.Step(start, "b", fromPlain.Send[0].Payload), `Config.Keep is false at "b"`)
	require.ErrorContains(t, plain.Replay(record), "set Keep again")
	require.NoError(t, keeping.Replay(fromPlain.Save[0]))

	golden, err := os.ReadFile("testdata/format2.golden")
	require.NoError(t, err)
	require.Equal(t, string(golden), fmt.Sprintf("%x %s\n%x %s\n", record, plain.Describe(record), question, plain.Describe(question)))
}

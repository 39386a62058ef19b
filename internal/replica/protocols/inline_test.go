package protocols

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/vsr"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/durabletest"
	"github.com/coterie-go/coterie/transport/sim"
)

// The cluster is idle when the late replica returns, so the whole snapshot has the index of the stub that it replaces.
func TestDurableMachineCatchesUpInASimulation(t *testing.T) { catchUp(t, 1, func(*sim.World) {}) }

func TestRestartedReplicaAndLateReplicaAreAMajorityInASimulation(t *testing.T) {
	catchUp(t, 7, func(w *sim.World) {
		w.Crash("a")
		w.Crash("b")
		w.Restart("a")
	})
}

// catchUp lets replica c miss all commands, calls a function, and restarts c.
func catchUp(t *testing.T, snapshotEntries int, before func(*sim.World)) {
	t.Helper()
	const commands = 24
	ids, counters := []coterie.NodeID{"a", "b", "c"}, map[coterie.NodeID]*durabletest.Counter{}
	w, err := sim.New(sim.Config{Seed: 1})
	require.NoError(t, err)
	for _, id := range ids {
		counters[id] = newCounter()
		w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			core, err := vsr.NewCore(vsr.Config{ID: id, Members: ids, Seed: w.Rand().Uint64() | 1})
			require.NoError(t, err)
			counters[id] = afterCrash(counters[id], allWrites)
			return core, consensus.NewInline(consensus.InlineConfig{
				ID: id, World: w, Config: consensus.Config{StateMachine: counters[id], Clock: w.Clock(id).Now, SnapshotEntries: snapshotEntries},
			})
		}})
	}
	require.NoError(t, w.Run(10*time.Second))
	w.Crash("c")
	require.NoError(t, w.Run(10*time.Second))
	leader := w.App(w.App("a").(*consensus.Inline).Status().Leader).(*consensus.Inline)
	for range commands {
		leader.Propose(consensus.Tag{}, []byte("w"), func(o consensus.Outcome) { require.NoError(t, o.Err) })
		require.NoError(t, w.Run(time.Second))
	}
	before(w)
	w.Restart("c")
	require.NoError(t, w.Run(time.Minute))
	count, err := counters["c"].Query([]byte("w"))
	require.NoError(t, err)
	require.Equal(t, strconv.Itoa(commands), string(count))
	require.EqualValues(t, 1, counters["c"].Restores.Load())
}

func TestReplicaWithoutANodeLogsWhyItTakesNoPart(t *testing.T) {
	ids, timeout := []coterie.NodeID{"a", "b", "c"}, time.Second
	var log testkit.Log
	w, err := sim.New(sim.Config{Seed: 1})
	require.NoError(t, err)
	for _, id := range ids {
		w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			core, err := vsr.NewCore(vsr.Config{ID: id, Members: ids, Seed: w.Rand().Uint64() | 1, Timeout: timeout})
			require.NoError(t, err)
			return core, consensus.NewInline(consensus.InlineConfig{ID: id, World: w, Config: consensus.Config{
				StateMachine: new(tally), Clock: w.Clock(id).Now, Log: log.Logger(),
			}})
		}})
	}
	require.NoError(t, w.Run(10*time.Second))
	require.NotContains(t, log.String(), "WARN")

	w.Crash("c")
	w.Wipe("c")
	w.Restart("c")
	require.NoError(t, w.Run(10*time.Second))
	require.Regexp(t, `takes no part.* node=c .*lost its disk`, log.String())

	timeout *= 2
	w.Crash("b")
	w.Restart("b")
	require.NoError(t, w.Run(10*time.Second))
	require.Regexp(t, `"peer refused" node=b peer=a .*Timeout`, log.String())
}

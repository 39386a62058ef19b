package kv

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/sim"
)

// simulateFaults loses messages, crashes each replica, and sends writes at which Validate panics.
func simulateFaults(t *testing.T, log *slog.Logger) {
	w, err := sim.New(sim.Config{Seed: 1, Link: sim.Link{Loss: 0.05}})
	require.NoError(t, err)
	command, err := Txn{Then: []Op{Put{Key: "empty"}}}.Command()
	require.NoError(t, err)
	ids := []coterie.NodeID{"a", "b", "c"}
	for _, id := range ids {
		require.NoError(t, w.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
			core, err := raft.NewCore(raft.Config{
				ID: id, Voters: map[coterie.NodeID]string{"a": "", "b": "", "c": ""}, Seed: incarnation<<8 | uint64(id[0]),
			})
			require.NoError(t, err)
			store, err := New(Config{Validate: needsAValue})
			require.NoError(t, err)
			return core, consensus.NewInline(consensus.InlineConfig{
				ID: id, World: w, Config: consensus.Config{StateMachine: store, Clock: w.Clock(id).Now, Log: log},
			})
		}}))
	}
	for _, victim := range ids {
		require.NoError(t, w.Run(10*time.Second))
		for _, id := range ids {
			w.App(id).(*consensus.Inline).Propose(consensus.Tag{}, command, func(consensus.Outcome) {})
		}
		require.NoError(t, w.Run(time.Second))
		w.Crash(victim)
		require.NoError(t, w.Run(2*time.Minute))
		w.Restart(victim)
	}
}

func TestSimulatedNodesLogOnlyToALogThatIsSet(t *testing.T) {
	unasked := testkit.DefaultLog(t)
	var asked testkit.Log
	simulateFaults(t, asked.Logger())
	require.Contains(t, asked.String(), "level=ERROR")
	simulateFaults(t, nil)
	require.Empty(t, unasked.String())
}

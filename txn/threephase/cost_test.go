package threephase

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/txn"
)

// Five messages pass between the coordinator and each participant: request, vote, pre-commit, acknowledgement and commit.
// Each participant also relays the decision to all other nodes, because the coordinator may crash within its broadcast.
func TestMessagesOfACommit(t *testing.T) {
	for _, n := range []int{1, 2, 3, 5, 10, 30} {
		w, err := sim.New(sim.Config{Seed: 1, Link: sim.Link{Latency: sim.Fixed(10 * time.Millisecond)}})
		require.NoError(t, err)
		group := make([]coterie.NodeID, n)
		for i := range group {
			group[i] = coterie.NodeID(fmt.Sprint("n", i))
		}
		for _, id := range group {
			core, err := NewCore(Config{ID: id, Nodes: group, Vote: txn.Yes})
			require.NoError(t, err)
			require.NoError(t, w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) { return core, nil }}))
		}
		require.NoError(t, w.Run(time.Minute))
		for _, id := range group {
			require.Equal(t, Committed, w.Core(id).(*Core).State(), "%s of %d nodes", id, n)
		}
		require.EqualValues(t, 5*(n-1)+(n-1)*(n-1), w.Stats().Sent, "%d nodes", n)
	}
}

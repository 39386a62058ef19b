package merkle

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
)

// Each round of periodic exchanges visits each peer once. The order is random, but the caller's list keeps its own order.
func TestPropertyPeriodicExchanges(t *testing.T) {
	testsize.Checks(t, 200, 5000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			network := transport.NewNetwork(transport.NetworkConfig{})
			names := rapid.Permutation([]coterie.NodeID{"p", "q", "r", "s", "t"}).Draw(t, "names")
			count := rapid.IntRange(1, len(names)).Draw(t, "peers")
			for _, name := range names[:count] {
				peer := startWithKey(t, network, name, SyncConfig{})
				defer peer.Close()
			}

			var visited []coterie.NodeID
			callers := slices.Clone(names) // the names after the peers show a write to the spare capacity
			node := startWithKey(t, network, "a", SyncConfig{
				Peers: callers[:count], Interval: time.Minute, Seed: rapid.Uint64Min(1).Draw(t, "seed"),
				Found: func(peer coterie.NodeID, _ []Difference) { visited = append(visited, peer) },
			})
			defer node.Close()
			require.Equal(t, names, callers, "Start has changed SyncConfig.Peers")
			intervals := rapid.IntRange(2, 30).Draw(t, "intervals")
			time.Sleep(time.Duration(intervals) * time.Minute)
			differences, _, err := node.Sync(t.Context(), names[0]) // takes no turn, and does not call Found
			require.NoError(t, err)
			require.Equal(t, []Difference{{Key: "key", Side: Both}}, differences)
			require.NoError(t, node.Close())

			require.Empty(t, node.calls, "a finished Sync stays in memory")
			require.Equal(t, names, callers, "the node has changed SyncConfig.Peers")
			require.GreaterOrEqual(t, len(visited), intervals*2/3)
			require.LessOrEqual(t, len(visited), intervals*2)
			for round := range slices.Chunk(visited[:len(visited)/count*count], count) {
				require.ElementsMatch(t, names[:count], round)
			}
		})
	})
}

// startWithKey starts a node whose tree differs from the tree of each other node.
func startWithKey(t *rapid.T, network *transport.Network, id coterie.NodeID, cfg SyncConfig) *Node {
	var err error
	cfg.Tree, err = New(Config{})
	require.NoError(t, err)
	cfg.Tree.Set("key", []byte(id))
	cfg.Transport = network.Join(id)
	node, err := Start(cfg)
	require.NoError(t, err)
	return node
}

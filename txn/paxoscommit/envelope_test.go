package paxoscommit

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/mvcc"
)

// The participant x and the coordinator y may or may not be acceptors, and so may or may not remember each other.
// Neither gate may drop a message of the other node.
func TestNoTransactionWaitsForARetransmission(t *testing.T) {
	for name, acceptors := range map[string][]coterie.NodeID{
		"the participant alone": {"x"},
		"the coordinator alone": {"y"},
		"another node alone":    {"a"},
		"one never started":     {"a", "x", "absent"},
		"all":                   {"a", "x", "y"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { commitThroughRestarts(t, acceptors) })
		})
	}
}

func commitThroughRestarts(t *testing.T, acceptors []coterie.NodeID) {
	net := transport.NewNetwork(transport.NetworkConfig{})
	store, err := mvcc.Open(mvcc.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { store.Close() })
	nodes := map[coterie.NodeID]*Node{}
	start := func(cfg Config) {
		node, err := Start(cfg)
		require.NoError(t, err)
		t.Cleanup(func() { node.Close(); cfg.Transport.Close() })
		nodes[cfg.ID] = node
	}
	for id, resource := range map[coterie.NodeID]txn.Participant{"a": nil, "x": store, "y": nil} {
		start(Config{ID: id, Acceptors: acceptors, Transport: net.Join(id), Journal: &host.MemoryJournal{}, Resource: resource})
	}
	for round, id := range []coterie.NodeID{"", "x", "y", "a", "x", "y"} {
		if id != "" {
			require.NoError(t, nodes[id].Close())
			start(nodes[id].cfg)
		}
		for i := range 3 {
			time.Sleep(time.Second)
			began := time.Now()
			require.NoError(t, nodes["y"].Run(t.Context(), []coterie.NodeID{"x"}, func(_ context.Context, id txn.ID) error {
				tx, err := store.Join(id)
				if err != nil {
					return err
				}
				return tx.Put(string(id), nil)
			}))
			synctest.Wait()
			require.NoError(t, store.View(t.Context(), func(tx *mvcc.Tx) error {
				require.Len(t, maps.Collect(tx.Scan("", "")), 3*round+i+1, "the participant has the decision")
				return nil
			}))
			require.Less(t, time.Since(began), 100*time.Millisecond, "round %d, transaction %d", round, i)
		}
	}
}

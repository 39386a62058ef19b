package gossip_test

import (
	"encoding"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// BenchmarkUpdate increments a counter and saves the delta in memory, at a node that has no peers.
func BenchmarkUpdate(b *testing.B) {
	var counter crdt.GCounter
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	node, err := gossip.Start(gossip.Config{ID: "a", State: gossip.State(&counter), Transport: link, Journal: new(host.MemoryJournal)})
	require.NoError(b, err)
	change := func() (encoding.BinaryMarshaler, error) { return counter.Inc("a", 1), nil }
	b.ReportAllocs()
	for b.Loop() {
		if err := node.Update(b.Context(), change); err != nil {
			b.Fatal(err)
		}
	}
	require.NoError(b, node.Close())
	require.NoError(b, link.Close())
}

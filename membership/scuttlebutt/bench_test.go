package scuttlebutt_test

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/membership/scuttlebutt"
	"github.com/coterie-go/coterie/transport"
)

// BenchmarkSet gives one key a new value at a node that has no peers.
func BenchmarkSet(b *testing.B) {
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	node, err := scuttlebutt.Start(scuttlebutt.Config{ID: "a", Group: "test", Transport: link})
	require.NoError(b, err)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if err := node.Set(b.Context(), "load", strconv.Itoa(i%100)); err != nil {
			b.Fatal(err)
		}
	}
	require.NoError(b, node.Close())
	require.NoError(b, link.Close())
}

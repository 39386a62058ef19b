package udp

import (
	"testing"

	"github.com/coterie-go/coterie/transport"
	"github.com/stretchr/testify/require"
)

// A node that is removed, or added again, while the handler runs for it keeps its lock: with another one two calls of
// the handler could run for it.
func TestNodeKeepsItsLock(t *testing.T) {
	node, err := Start(Config{ID: "a", Listen: "127.0.0.1:0", Stream: transport.NewNetwork(transport.NetworkConfig{}).Join("a")})
	require.NoError(t, err)
	defer node.Close()
	require.NoError(t, node.SetPeer("b", "127.0.0.1:1"))
	lock := node.speaker("b")
	require.NoError(t, node.SetPeer("b", ""))
	require.Same(t, lock, node.speaker("b"))
}

func TestFirstContactsLeaveNoPeers(t *testing.T) {
	node, err := Start(Config{ID: "a", Listen: "127.0.0.1:0"})
	require.NoError(t, err)
	defer node.Close()
	require.NoError(t, node.Send(transport.At(node.Addr().String()), nil))
	require.Len(t, node.peers, 1)
}

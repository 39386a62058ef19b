package tcp

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/stretchr/testify/require"
)

func TestAddressesAreDialledInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pipes
		a := p.start(t, Config{ID: "a", Peers: map[coterie.NodeID]string{"b": "old:1"}})
		defer a.Close()
		b := p.start(t, Config{ID: "b", Peers: peers("a")})
		defer b.Close()
		require.ErrorContains(t, a.LocatePeer("b", []string{"no port", "gone:1", "b:1"}, true), "missing port")
		require.NoError(t, a.Send("b", nil))
		synctest.Wait() // no pause has ended
		require.Equal(t, uint64(1), b.Metrics().Received)
		require.NoError(t, a.LocatePeer("b", []string{"new:1", "b:1"}, false))
		require.Equal(t, "b:1", a.Peer("b"), "this address answers")
		require.NoError(t, a.LocatePeer("b", []string{"new:1", "b:1"}, true))
		require.Equal(t, "new:1", a.Peer("b"))
	})
}

func TestWithdrawnPeerIsNotDialledForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pipes
		a := p.start(t, Config{ID: "a", Peers: peers("b")})
		defer a.Close()
		for _, id := range []coterie.NodeID{"b", "c"} {
			require.NoError(t, a.LocatePeer(id, []string{"log:1"}, true))
			require.NoError(t, a.Send(id, make([]byte, blockSize)))
			require.NoError(t, a.Send(id, make([]byte, blockSize)))
			require.NoError(t, a.LocatePeer(id, nil, false))
		}
		require.Equal(t, "b:1", a.Peer("b"), "the owner's address stays")
		require.ErrorIs(t, a.Send("c", nil), transport.ErrUnknownPeer)
		time.Sleep(time.Second)
		dials := a.Metrics().Dials
		time.Sleep(time.Minute)
		require.Equal(t, dials, a.Metrics().Dials)
	})
}

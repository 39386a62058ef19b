package tunneltest

import (
	"errors"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

func (k Kind) testRejectedCallerLeavesNothing(t *testing.T) {
	const callers = 100
	peers := k.serve(t, checkSecret)
	accepted := accept(peers)
	dial := k.Dialer(t, "a guess")
	reject := func() {
		for range callers {
			_, err := dial(t.Context(), peers.Addr().String())
			require.ErrorContains(t, err, "the caller is not authorized")
			require.NotContains(t, err.Error(), Secret)
		}
	}
	reject() // fills the pools of the server and the client
	goroutines, objects := runtime.NumGoroutine(), liveObjects()
	reject()
	require.Eventually(t, func() bool {
		return runtime.NumGoroutine() < goroutines+callers/10 && liveObjects() < objects+callers
	}, timeout, 10*time.Millisecond, "the rejected callers have left goroutines or memory")
	require.Empty(t, accepted)
}

func liveObjects() uint64 {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its objects for one collection
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.HeapObjects
}

func (k Kind) testAdmittedCallerPosesAsAnyNode(t *testing.T) {
	_, b := k.Pair(t)
	impostor := k.Start(t, tcp.Config{ID: "a", Peers: b.asPeers()})
	require.Equal(t, coterie.NodeID("a"), impostor.Deliver(t, b, []byte("a vote")))
	b.AwaitLog(t, `tls="left to Config.Listener"`)
}

func (k Kind) testNodeBeyondTheLoopbackNeedsNoSetting(t *testing.T) {
	socket := Socket(t)
	b := k.startAt(t, tcp.Config{ID: "b"}, testkit.Outward(socket), socket.Addr().String())
	a := k.Start(t, tcp.Config{ID: "a", Peers: b.asPeers()})
	require.Equal(t, coterie.NodeID("a"), a.Deliver(t, b, []byte("a vote")))
}

func (k Kind) testInnerTLSProvesIDs(t *testing.T) {
	identity := newIssuer(t)
	b := k.Start(t, tcp.Config{ID: "b", TLS: identity("b")})
	b.Receive(func(from coterie.NodeID, _ []byte) { t.Errorf("an impostor has sent as %s", from) })
	// One impostor has only the token. The other also has a certificate for the name, from another CA.
	for _, own := range []*transport.Identity{nil, newIssuer(t)("a")} {
		rejected := b.Metrics().BadCertificates
		impostor := k.Start(t, tcp.Config{ID: "a", Peers: b.asPeers(), TLS: own})
		require.NoError(t, impostor.Send("b", []byte("a vote")))
		require.Eventually(t, func() bool { return b.Metrics().BadCertificates > rejected }, timeout, time.Millisecond)
		require.NoError(t, impostor.Close())
	}
	require.Zero(t, b.Metrics().Accepted)

	a := k.Start(t, tcp.Config{ID: "a", Peers: b.asPeers(), TLS: identity("a")})
	require.Equal(t, coterie.NodeID("a"), a.Deliver(t, b, []byte("a vote")))
}

// newIssuer returns a function that issues the identities of a new CA.
func newIssuer(t *testing.T) func(coterie.NodeID) *transport.Identity {
	ca, err := transport.NewThrowawayCA()
	require.NoError(t, err)
	return func(id coterie.NodeID) *transport.Identity {
		identity, err := ca.Identity(id)
		require.NoError(t, err)
		return identity
	}
}

func (k Kind) testWithdrawnTokenLeavesTunnelOpen(t *testing.T) {
	var withdrawn atomic.Bool
	peers := k.serve(t, func(string) error {
		if withdrawn.Load() {
			return errors.New("withdrawn")
		}
		return nil
	})
	dialled, accepted := k.Connect(t, peers)
	withdrawn.Store(true)
	_, err := k.Dialer(t, Secret)(t.Context(), peers.Addr().String())
	require.ErrorContains(t, err, "not authorized")

	_, err = dialled.Write([]byte{1})
	require.NoError(t, err)
	require.NoError(t, read(accepted))
}

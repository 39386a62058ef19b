package udp

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

// quiet is a socket on which no datagram arrives.
type quiet struct {
	broken
	closed chan struct{}
	once   sync.Once
}

func newQuiet() *quiet { return &quiet{closed: make(chan struct{})} }

func (q *quiet) ReadFromUDPAddrPort([]byte) (int, netip.AddrPort, error) {
	<-q.closed
	return 0, netip.AddrPort{}, net.ErrClosed
}

func (q *quiet) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}

const addressOfA, addressOfB = "127.0.0.1:1", "127.0.0.1:2" // only names of pipes

// pair is two nodes whose streams do not accept unknown peers. Node a knows b from its Config, and b knows a from SetPeer.
type pair struct {
	a, b      *Transport
	streamOfB *tcp.Transport
}

func newPair(t *testing.T, idle time.Duration, peersOfStreamB map[coterie.NodeID]string) pair {
	return newWrappedPair(t, idle, peersOfStreamB, func(stream coterie.Transport) coterie.Transport { return stream })
}

func newWrappedPair(t *testing.T, idle time.Duration, peersOfStreamB map[coterie.NodeID]string, wrap func(coterie.Transport) coterie.Transport) pair {
	ports := map[string]*testkit.Pipes{addressOfA: testkit.NewPipes(), addressOfB: testkit.NewPipes()}
	dial := func(ctx context.Context, address string) (net.Conn, error) { return ports[address].Dial(ctx) }
	start := func(id coterie.NodeID, address string, peers, peersOfStream map[coterie.NodeID]string) (*Transport, *tcp.Transport) {
		stream, err := tcp.Start(tcp.Config{ID: id, Listener: ports[address], Dial: dial, Peers: peersOfStream})
		require.NoError(t, err)
		node, err := Start(Config{ID: id, Conn: newQuiet(), Peers: peers, Stream: wrap(stream), StreamIdle: idle})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, node.Close()) })
		return node, stream
	}
	var p pair
	p.a, _ = start("a", addressOfA, map[coterie.NodeID]string{"b": addressOfB}, nil)
	p.b, p.streamOfB = start("b", addressOfB, nil, peersOfStreamB)
	require.NoError(t, p.b.SetPeer("a", addressOfA))
	return p
}

// arrives sends a large payload, and reports whether it arrives within a second.
func arrives(t *testing.T, from, to *Transport) bool {
	got := make(chan struct{}, 10)
	to.Receive(func(coterie.NodeID, []byte) { got <- struct{}{} })
	require.NoError(t, from.Send(to.LocalID(), make([]byte, 5000)))
	time.Sleep(time.Second)
	return len(got) > 0
}

func TestStreamAcceptsExactlyThePeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0, nil)
		require.True(t, arrives(t, p.b, p.a))

		p = newPair(t, 0, nil)
		require.True(t, arrives(t, p.a, p.b))
		require.NoError(t, p.b.SetPeer("a", ""))
		synctest.Wait()
		require.Zero(t, p.streamOfB.Metrics().Connected)
		require.False(t, arrives(t, p.a, p.b))
		require.NoError(t, p.b.SetPeer("a", addressOfA))
		require.True(t, arrives(t, p.a, p.b))
	})
}

func TestIdleStreamKeepsTheConnectionFromItsPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 5*time.Second, nil)
		require.True(t, arrives(t, p.b, p.a))
		for range 10 {
			require.True(t, arrives(t, p.a, p.b))
		}
		require.EqualValues(t, 1, p.b.Metrics().IdleStreams)
		require.EqualValues(t, 1, p.streamOfB.Metrics().Accepted)
	})
}

func TestUnusedStreamKeepsTheAddressFromItsOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0, map[coterie.NodeID]string{"a": "owners:1"})
		require.True(t, arrives(t, p.a, p.b))
		require.NoError(t, p.b.SetPeer("a", ""))
		require.Equal(t, "owners:1", p.streamOfB.Peer("a"))
		require.True(t, arrives(t, p.a, p.b))
	})
}

type (
	embedding  struct{ coterie.Transport }
	muteSetter struct{ coterie.Transport }
)

func (muteSetter) SetPeer(coterie.NodeID, string) {}

func TestWrappedStreamGetsAddressesAndGuests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWrappedPair(t, 5*time.Second, nil, func(stream coterie.Transport) coterie.Transport { return embedding{stream} })
		require.True(t, arrives(t, p.a, p.b))
	})
}

func TestStreamWithAnotherSignatureIsRejected(t *testing.T) {
	stream := muteSetter{transport.NewNetwork(transport.NetworkConfig{}).Join("a")}
	_, err := Start(Config{ID: "a", Conn: newQuiet(), Stream: stream})
	require.ErrorContains(t, err, "udp: Config.Stream: the method SetPeer of udp.muteSetter")
}

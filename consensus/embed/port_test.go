package embed

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/internal/connlimit"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/lock/leased"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

func listen(t *testing.T) net.Listener {
	return must(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0"))
}

func TestPeersAndClientsShareOnePort(t *testing.T) {
	ca := must(transport.NewThrowawayCA())
	listeners, peers, nodes := map[id]net.Listener{}, map[id]string{}, map[id]*Node{}
	for _, name := range names("abc") {
		listeners[name] = listen(t)
		peers[name] = listeners[name].Addr().String()
	}
	for name, known := range map[id]string{"a": "ab", "b": "ab", "c": "bc"} { // c joins by the follower, and nobody lists it
		cfg := Config{ID: name, Dir: t.TempDir(), Peers: map[id]string{}, Found: true, Join: true, Listener: listeners[name], TLS: must(ca.Identity(name))}
		for _, peer := range names(known) {
			cfg.Peers[peer] = peers[peer]
		}
		nodes[name] = must(Start(cfg))
		defer func() { require.NoError(t, nodes[name].Shutdown(t.Context())) }()
		rpc.Handle(nodes[name].Server(), "who", func(ctx context.Context, _ string) (id, error) { return rpc.Peer(ctx), nil })
	}
	require.NoError(t, nodes["c"].Queues().Declare(soon(t), orders))

	identity := must(ca.Identity("client"))
	client := must(Dial(soon(t), ClientConfig{Peers: map[id]string{"c": peers["c"]}, ID: "client", TLS: identity})) // the list lacks the leader
	defer client.Close()
	taken := make(chan []mq.Delivery, 1)
	go func() {
		deliveries, _ := client.Queues().Take(soon(t), mq.Take{Queue: "orders", Wait: time.Minute})
		taken <- deliveries
	}()
	place(t, &client.stores, "7")
	must(client.Commit(soon(t), kv.Txn{Then: []kv.Op{kv.Delete{Span: kv.Key("7")}}}, mq.Batch{Ack: <-taken}))
	requireOrders(t, &nodes["a"].stores, 0)
	locks := must(leased.New(leased.Config{Replica: client.Replica()}))
	require.NoError(t, locks.Do(soon(t), "report", func(context.Context, uint64) error { return nil }))
	require.NoError(t, locks.Close())

	own := must(rpc.NewClient(rpc.ClientConfig{Addr: peers["b"], ID: "client", Peer: "b", TLS: identity}))
	defer own.Close()
	require.EqualValues(t, "client", must(rpc.Call[string, id](soon(t), own, "who", "")))
	plain := must(rpc.NewClient(rpc.ClientConfig{Addr: peers["b"]}))
	defer plain.Close()
	_, err := rpc.Call[string, id](soon(t), plain, "who", "")
	require.ErrorContains(t, err, "TLS")
}

func TestSilentConnectionsDoNotBlockThePort(t *testing.T) {
	p := newPort(listen(t), connlimit.New(256), slog.New(slog.DiscardHandler))
	var silent []net.Conn
	for range 256 {
		silent = append(silent, must(new(net.Dialer).DialContext(t.Context(), "tcp", p.listener.Addr().String())))
	}
	peer := must(dialPeer(t.Context(), p.listener.Addr().String()))
	defer peer.Close()
	require.NoError(t, must(p.peers.Accept()).Close())
	require.NoError(t, p.Close())
	for _, conn := range silent {
		_, err := conn.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
		require.NoError(t, conn.Close())
	}
}

func TestCrowdBorrowsHalfOfThePlacesOfClients(t *testing.T) {
	const unknown, clients = 64, 768 // of 1,024 descriptors
	const most = unknown + clients/2
	for _, crowd := range []int{most, 1000} {
		synctest.Test(t, func(t *testing.T) {
			pipes := testkit.NewPipes()
			p := newPort(pipes, connlimit.New(1024), slog.New(slog.DiscardHandler))
			defer p.Close()
			var conns []net.Conn
			for range crowd {
				conns = append(conns, must(pipes.Dial(t.Context())))
			}
			synctest.Wait()
			var admitted []net.Conn
			for _, conn := range conns {
				if _, err := conn.Write([]byte{1}); err == nil {
					admitted = append(admitted, must(p.clients.Accept()))
				}
			}
			require.Len(t, admitted, most)
			for _, conn := range admitted {
				require.NoError(t, conn.Close())
			}
			for range clients / 2 {
				require.True(t, p.budget.Borrow(), "all places are back")
			}
			require.False(t, p.budget.Borrow())
		})
	}
}

func TestNameThatMayResolveLateIsNotBound(t *testing.T) {
	for address, want := range map[string]string{"a.example:7000": ":7000", "localhost:7000": "localhost:7000", "[::1]:7000": "[::1]:7000"} {
		require.Equal(t, want, Config{ID: "a", Peers: map[id]string{"a": address}}.withDefaults().Listen)
	}
}

// The members still have the removed node in their Peers, but their Raft nodes have withdrawn its address.
func TestRemovedPeerJoinsAgainWithAnEmptyDirectory(t *testing.T) {
	t.Parallel()
	first, second, third := listen(t), listen(t), listen(t)
	start := func(name id, own, ofB net.Listener) *Node {
		peers := map[id]string{"a": first.Addr().String(), "b": ofB.Addr().String()}
		node := must(Start(Config{ID: name, Dir: t.TempDir(), Peers: peers, Found: true, Join: true, Listener: own}))
		t.Cleanup(func() { require.NoError(t, node.Shutdown(t.Context())) })
		return node
	}
	a, b := start("a", first, second), start("b", second, second)
	require.NoError(t, a.Queues().Declare(soon(t), orders))
	eventually(t, func() error { return a.Remove(soon(t), "b") })
	require.NoError(t, b.Shutdown(t.Context()))
	// The leader may still be telling b of its removal. The new node then returns raft.ErrRemoved until it is added.
	again := start("b", third, third)
	eventually(t, func() error { return again.Ready(soon(t)) })
	requireOrders(t, &again.stores, 0)
}

func TestCertificateOfAnotherAuthorityIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := Config{ID: "a", Dir: t.TempDir(), CertFile: dir + "/cert", KeyFile: dir + "/key", RootsFile: dir + "/roots"}
		issue := func() (roots []byte) {
			cert, key, roots, err := must(transport.NewThrowawayCA()).PEM("a")
			require.NoError(t, errors.Join(err, os.WriteFile(cfg.CertFile, cert, 0o600), os.WriteFile(cfg.KeyFile, key, 0o600)))
			return roots
		}
		require.NoError(t, os.WriteFile(cfg.RootsFile, issue(), 0o600))
		n := must(Start(cfg))
		previous := n.TLS().Expires()
		time.Sleep(time.Second)
		issue()
		time.Sleep(time.Minute)
		assert.Equal(t, previous, n.TLS().Expires())
		require.NoError(t, n.Shutdown(t.Context()))
		_, err := Start(cfg)
		require.ErrorContains(t, err, "unknown authority")
	})
}

func TestPeerConnectsWhileClientsAreAtTheirBound(t *testing.T) {
	p := newPort(listen(t), connlimit.New(1), slog.New(slog.DiscardHandler)) // one client
	defer p.Close()
	dialClient := func() net.Conn {
		conn := must(new(net.Dialer).DialContext(t.Context(), "tcp", p.listener.Addr().String()))
		t.Cleanup(func() { conn.Close() })
		must(conn.Write([]byte{1}))
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
		return conn
	}
	dialClient()
	first := must(p.clients.Accept())
	_, err := dialClient().Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)

	defer must(dialPeer(t.Context(), p.listener.Addr().String())).Close()
	require.NoError(t, must(p.peers.Accept()).Close())
	require.NoError(t, first.Close())
	dialClient()
	require.NoError(t, must(p.clients.Accept()).Close())
}

package hashicorp_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"regexp"
	"sync"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/raft/hashicorp"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

func startOnLayer(cfg raft.Config, fsm hraft.FSM, layer hraft.StreamLayer) (node *hashicorp.Node, stop func() error, err error) {
	link, err := tcp.Start(tcp.Config{
		ID:       cfg.ID,
		Log:      cfg.Log,
		Insecure: cfg.Insecure,
		Listener: layer,
		Dial: func(_ context.Context, address string) (net.Conn, error) {
			return layer.Dial(hraft.ServerAddress(address), 5*time.Second)
		},
		AcceptUnknown:         true, // a new node does not know its leader yet
		InsecureSkipNameCheck: true, // all nodes share one certificate
	})
	if err != nil {
		return nil, nil, err
	}
	cfg.Transport = link
	node, err = hashicorp.Start(cfg, fsm)
	if err != nil {
		return nil, nil, errors.Join(err, link.Close())
	}
	return node, func() error { return errors.Join(node.Close(), link.Close()) }, nil
}

func TestPageShowsTheTestedRecipe(t *testing.T) {
	if _, err := os.Stat("../../../go.mod"); err != nil {
		t.Skip("a downloaded module lacks the documentation")
	}
	page, err := os.ReadFile("../../../docs/migrating.md")
	require.NoError(t, err)
	source, err := os.ReadFile("streamlayer_test.go")
	require.NoError(t, err)
	recipe := regexp.MustCompile(`(?ms)^func startOnLayer.*?^}`)
	require.NotEmpty(t, recipe.Find(source))
	require.Equal(t, string(recipe.Find(source)), string(recipe.Find(page)))
}

// The first byte of a connection to a sharedPort selects the protocol.
const (
	raftProtocol byte = iota
	serviceProtocol
)

// sharedPort is the StreamLayer of a service that has one port and one certificate. Close leaves the port open for the service.
type sharedPort struct {
	net.Listener
	identity *transport.Identity
	accepted chan net.Conn
	closed   chan struct{}
}

func openSharedPort(t *testing.T, identity *transport.Identity) *sharedPort {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p := &sharedPort{listener, identity, make(chan net.Conn), make(chan struct{})}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { p.route(conn) })
		}
	})
	t.Cleanup(running.Wait)
	closeAtEnd(t, listener)
	return p
}

func (p *sharedPort) route(raw net.Conn) {
	var protocol [1]byte
	_, err := io.ReadFull(raw, protocol[:])
	conn := tls.Server(raw, p.identity.ServerTLS())
	switch {
	case err != nil:
	case protocol[0] == serviceProtocol:
		_, _ = io.WriteString(conn, "service") // the client checks the response
	default:
		select {
		case p.accepted <- conn:
			return
		case <-p.closed:
		}
	}
	_ = conn.Close()
}

func (p *sharedPort) Accept() (net.Conn, error) {
	select {
	case conn := <-p.accepted:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *sharedPort) Close() error {
	close(p.closed)
	return nil
}

func (p *sharedPort) Dial(address hraft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return p.dial(raftProtocol, string(address), timeout)
}

func (p *sharedPort) dial(protocol byte, address string, timeout time.Duration) (net.Conn, error) {
	raw, err := net.DialTimeout("tcp", address, timeout)
	if err != nil {
		return nil, err
	}
	if _, err := raw.Write([]byte{protocol}); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return tls.Client(raw, p.identity.ClientTLS("service")), nil
}

func (p *sharedPort) requireService(t *testing.T) {
	conn, err := p.dial(serviceProtocol, p.Addr().String(), time.Minute)
	require.NoError(t, err)
	defer func() { _ = conn.Close() }() // the server has closed first
	response, err := io.ReadAll(conn)
	require.NoError(t, err)
	require.Equal(t, "service", string(response))
}

func TestClusterGrowsAndFailsOverOnASharedPort(t *testing.T) {
	ctx := t.Context()
	ca, err := transport.NewThrowawayCA()
	require.NoError(t, err)
	shared, err := ca.Identity("service")
	require.NoError(t, err)
	start := func(cfg raft.Config, fsm hraft.FSM, port *sharedPort) (*hashicorp.Node, func() error) {
		cfg.Dir = t.TempDir()
		node, stop, err := startOnLayer(cfg, fsm, port)
		require.NoError(t, err)
		stop = sync.OnceValue(stop)
		t.Cleanup(func() { require.NoError(t, stop()) })
		return node, stop
	}
	firstPort := openSharedPort(t, shared)
	members := map[coterie.NodeID]string{"a": firstPort.Addr().String()}
	first, stopFirst := start(raft.Config{ID: "a", Voters: members, Join: true}, newStore(), firstPort)
	require.NoError(t, first.Found(ctx))
	_, _, err = first.Apply(ctx, []byte("a=1"))
	require.NoError(t, err)

	stores := map[*hashicorp.Node]*store{}
	for _, id := range []coterie.NodeID{"b", "c"} {
		port, fsm := openSharedPort(t, shared), newStore()
		node, _ := start(raft.Config{ID: id, Join: true}, fsm, port)
		require.NoError(t, first.AddVoter(ctx, id, port.Addr().String()))
		port.requireService(t)
		stores[node] = fsm
	}
	require.NoError(t, stopFirst())
	firstPort.requireService(t)

	for node := range stores { // one of them is a follower
		session, err := node.NewSession(ctx)
		require.NoError(t, err)
		require.NoError(t, errorOf(session.Propose(ctx, []byte(node.Status().ID+"=1"))))
	}
	for node, fsm := range stores {
		require.NoError(t, errorOf(node.Read(ctx, nil)))
		require.Equal(t, map[string]string{"a": "1", "b": "1", "c": "1"}, fsm.copy().Values)
	}
}

// plainLayer is a StreamLayer without TLS. Its listener takes each caller for another machine.
type plainLayer struct{ net.Listener }

func (plainLayer) Dial(address hraft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", string(address), timeout)
}

func (l plainLayer) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return remoteConn{conn}, nil
}

type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 99), Port: 50000}
}

func TestRecipePassesInsecureToALayerWithoutTLS(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	start := func(cfg raft.Config) (node *hashicorp.Node, address string) {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		address = listener.Addr().String()
		cfg.Dir, cfg.Insecure = t.TempDir(), true
		if cfg.ID == "a" {
			cfg.Voters = map[coterie.NodeID]string{cfg.ID: address}
		}
		node, stop, err := startOnLayer(cfg, newStore(), plainLayer{listener})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, stop()) })
		return node, address
	}
	first, _ := start(raft.Config{ID: "a", Join: true})
	_, second := start(raft.Config{ID: "b", Join: true})
	require.NoError(t, first.Found(ctx))
	require.NoError(t, first.AddVoter(ctx, "b", second))
}

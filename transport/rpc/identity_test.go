package rpc

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

// lines is a log that tests read.
type lines struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(b)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

func (l *lines) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// When certificates are renewed, later calls go by new connections, and those in progress end well. Without a renewal the
// connections end with the certificates.
func TestRenewalDisturbsNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := mustCA(t)
		server, client := mustIdentity(t, ca, "server"), mustIdentity(t, ca, "client")
		time.Sleep(time.Until(server.Expires()) - time.Hour)
		var log lines
		w := newWires()
		s, err := NewServer(ServerConfig{ID: "server", TLS: server, Log: log.logger()})
		require.NoError(t, err)
		Handle(s, "wait", func(_ context.Context, d time.Duration) (int, error) {
			time.Sleep(d)
			return 1, nil
		})
		serveOn(s, w)
		c, err := NewClient(ClientConfig{ID: "client", Peer: "server", TLS: client, Dial: w.Dial, Log: log.logger()})
		require.NoError(t, err)
		call := func(d time.Duration) error {
			_, err := Call[time.Duration, int](t.Context(), c, "wait", d)
			return err
		}
		var wg sync.WaitGroup
		wg.Go(func() { assert.NoError(t, call(10*time.Minute)) })
		time.Sleep(time.Minute)
		require.Equal(t, 2, strings.Count(log.String(), "certificate ends soon"))
		for _, i := range []struct {
			old *transport.Identity
			id  coterie.NodeID
		}{{server, "server"}, {client, "client"}} {
			require.NoError(t, i.old.Renew(mustIdentity(t, ca, i.id)))
			time.Sleep(time.Minute)
			require.NoError(t, call(0))
		}
		require.Equal(t, 2, s.Metrics().Connected, "the old connection has a call")
		wg.Wait()
		time.Sleep(time.Minute)
		require.Equal(t, 1, s.Metrics().Connected)
		require.Zero(t, c.Metrics().Broken)
		require.NoError(t, c.Close())
		require.NoError(t, s.Close())
	})
}

func TestExpiredClientIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := mustCA(t)
		client := mustIdentity(t, ca, "client")
		time.Sleep(time.Until(client.Expires()) - time.Minute)
		w := newWires()
		s, err := NewServer(ServerConfig{ID: "server", TLS: mustIdentity(t, ca, "server")})
		require.NoError(t, err)
		Handle(s, "echo", echo)
		serveOn(s, w)
		c, err := NewClient(ClientConfig{ID: "client", Peer: "server", TLS: client, Dial: w.Dial})
		require.NoError(t, err)
		_, err = Call[[]byte, []byte](t.Context(), c, "echo", nil)
		require.NoError(t, err)
		time.Sleep(2 * time.Minute)
		require.Zero(t, s.Metrics().Connected)
		_, err = Call[[]byte, []byte](t.Context(), c, "echo", nil)
		require.ErrorIs(t, err, ErrUnreachable)
		require.ErrorContains(t, err, "expired")
		require.NoError(t, c.Close())
		require.NoError(t, s.Close())
	})
}

// The error of a call names the mistake when only one side uses TLS, or when the port is that of another service.
func TestMistakesAreNamed(t *testing.T) {
	ca := mustCA(t)
	plain, secure := newTestServer(t, ServerConfig{}), newTestServer(t, ServerConfig{ID: "s", TLS: mustIdentity(t, ca, "s")})
	other, err := tcp.Start(tcp.Config{ID: "s", Listen: "127.0.0.1:0"})
	require.NoError(t, err)
	defer other.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Read(make([]byte, 4096))
			_, _ = conn.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
			_ = conn.Close()
		}
	}()
	for _, c := range []struct {
		addr   string
		secure bool
		want   string
	}{
		{mustListen(t, secure), false, "TLS is on one side only"},
		{mustListen(t, plain), true, "does not use TLS"},
		{other.Addr().String(), false, "this is a port of package transport/tcp"},
		{l.Addr().String(), false, "port of another service"},
	} {
		cfg := ClientConfig{ID: "c", Peer: "s", Addr: c.addr}
		if c.secure {
			cfg.TLS = mustIdentity(t, ca, "c")
		}
		_, err := Call[[]byte, []byte](t.Context(), newTestClient(t, cfg), "echo", nil)
		require.ErrorIs(t, err, ErrUnreachable)
		require.ErrorContains(t, err, c.want)
	}

	var log lines
	node, err := tcp.Start(tcp.Config{
		ID: "n", Listen: "127.0.0.1:0", Peers: map[coterie.NodeID]string{"s": mustListen(t, plain)}, Log: log.logger(),
	})
	require.NoError(t, err)
	defer node.Close()
	require.NoError(t, node.Send("s", nil))
	eventually(t, "the node learns of it", func() bool {
		return strings.Contains(log.String(), "this is a port of package transport/rpc")
	})
}

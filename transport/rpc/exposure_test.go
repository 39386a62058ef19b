package rpc

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

const bothRemedies = "set TLS, or set Insecure"

// farDial returns a Dial whose connections report an address beyond the loopback.
func farDial(w *wires) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		conn, err := w.Dial(ctx)
		if err != nil {
			return nil, err
		}
		return testkit.Far(conn), nil
	}
}

func serveEcho(t *testing.T, cfg ServerConfig, l net.Listener) *Server {
	s := newTestServer(t, cfg)
	Handle(s, "echo", echo)
	serveOn(s, l)
	return s
}

func callWithToken(t *testing.T, cfg ClientConfig) error {
	ctx, cancel := context.WithTimeout(WithToken(t.Context(), "secret"), time.Minute)
	defer cancel()
	_, err := Call[[]byte, []byte](ctx, newTestClient(t, cfg), "echo", nil)
	return err
}

func TestServerRejectsAPlainCallerBeyondTheLoopback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		w := newWires()
		serveEcho(t, ServerConfig{Log: log.Logger()}, testkit.Outward(w))
		require.ErrorContains(t, callWithToken(t, ClientConfig{ID: "admin", Dial: w.Dial}), bothRemedies)
		synctest.Wait()
		require.Regexp(t, "WARN.*"+bothRemedies, log.String())
	})
}

func TestServeFailsAtOnceOnAllInterfaces(t *testing.T) {
	var log testkit.Log
	l, err := net.Listen("tcp", ":0")
	require.NoError(t, err)
	require.ErrorContains(t, newTestServer(t, ServerConfig{Log: log.Logger()}).Serve(l), bothRemedies)
	require.Regexp(t, "ERROR.*"+bothRemedies, log.String())
	require.ErrorIs(t, l.Close(), net.ErrClosed)
}

func TestClientSendsNothingInTheClearBeyondTheLoopback(t *testing.T) {
	_, err := NewClient(ClientConfig{Addr: "192.0.2.7:7000"})
	require.ErrorContains(t, err, bothRemedies)

	synctest.Test(t, func(t *testing.T) {
		w := newWires()
		server := serveEcho(t, ServerConfig{}, w)
		dialAddr := func(ctx context.Context, _ string) (net.Conn, error) { return farDial(w)(ctx) }
		servers := ServerList{Servers: []Target{{Addr: "orders:7000"}, {Addr: "orders:7001"}}}
		for name, cfg := range map[string]ClientConfig{
			"Dial":       {Dial: farDial(w)},
			"a name":     {Addr: "orders:7000", DialAddr: dialAddr},
			"AtMostOnce": {Dial: farDial(w), Options: Options{Semantics: AtMostOnce}},
			"Servers":    {Servers: servers, DialAddr: dialAddr},
			"Servers, AtMostOnce": {
				Servers: servers, DialAddr: dialAddr, Options: Options{Semantics: AtMostOnce},
			},
			"Servers, AtLeastOnce": {
				Servers: servers, DialAddr: dialAddr, Options: Options{Semantics: AtLeastOnce},
			},
		} {
			begun := time.Now()
			require.ErrorContains(t, callWithToken(t, cfg), bothRemedies, name)
			require.Less(t, time.Since(begun), time.Second, "%s: a retry cannot help", name)
		}
		require.Zero(t, server.Metrics().Accepted)
	})
}

func TestTLSOrInsecurePermitsCallsBeyondTheLoopback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, err := transport.NewThrowawayCA()
		require.NoError(t, err)
		server, err := ca.Identity("server")
		require.NoError(t, err)
		client, err := ca.Identity("client")
		require.NoError(t, err)

		w := newWires()
		serveEcho(t, ServerConfig{Insecure: true}, testkit.Outward(w))
		require.NoError(t, callWithToken(t, ClientConfig{Dial: farDial(w), Insecure: true}))

		w = newWires()
		serveEcho(t, ServerConfig{ID: "server", TLS: server}, testkit.Outward(w))
		require.NoError(t, callWithToken(t, ClientConfig{ID: "client", Peer: "server", TLS: client, Dial: farDial(w)}))

		w = newWires()
		serveEcho(t, ServerConfig{}, tls.NewListener(testkit.Outward(w), server.ServerTLS()))
		require.NoError(t, callWithToken(t, ClientConfig{ID: "client", Dial: func(ctx context.Context) (net.Conn, error) {
			conn, err := farDial(w)(ctx)
			return tls.Client(conn, client.ClientTLS("server")), err
		}}))
	})
}

// counted is a wrapper as for metrics. Its connections have the method ConnectionState, but each is no *tls.Conn.
type counted struct{ net.Listener }

func (l counted) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return struct{ *tls.Conn }{conn.(*tls.Conn)}, nil
}

func TestWrappedTLSListenerBeyondTheLoopbackNeedsAClientCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, err := transport.NewThrowawayCA()
		require.NoError(t, err)
		identity, err := ca.Identity("node")
		require.NoError(t, err)
		call := func(server *tls.Config) error {
			w := newWires()
			serveEcho(t, ServerConfig{}, counted{tls.NewListener(testkit.Outward(w), server)})
			return callWithToken(t, ClientConfig{ID: "admin", Dial: func(ctx context.Context) (net.Conn, error) {
				conn, err := farDial(w)(ctx)
				return tls.Client(conn, identity.ClientTLS("node")), err
			}})
		}
		require.NoError(t, call(identity.ServerTLS()))
		require.ErrorContains(t, call(&tls.Config{Certificates: []tls.Certificate{identity.Certificate}}), "no certificate")
	})
}

package consensus

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

// serveOutward serves on the loopback. The handler takes each caller for another machine.
func serveOutward(t *testing.T, h http.Handler) (url string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := &http.Server{Handler: h}
	go func() { _ = server.Serve(testkit.Outward(l)) }()
	t.Cleanup(func() { _ = server.Close() })
	return "http://" + l.Addr().String()
}

func shortly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func only(addr string) map[coterie.NodeID]string { return map[coterie.NodeID]string{"a": addr} }

type claimsGuard struct {
	Replica
	guarded bool
}

func (c claimsGuard) Guarded() bool { return c.guarded }

func TestHandlerRejectsStrangers(t *testing.T) {
	for _, replica := range []Replica{scripted{}, claimsGuard{scripted{}, false}} {
		ctx := shortly(t)
		_, err := Dial(ctx, ClientConfig{Addrs: only(serveOutward(t, Handler(replica)))})
		require.ErrorIs(t, err, rpc.ErrForbidden)
		require.ErrorContains(t, err, "client certificates, use kv.Guard as the outermost wrapper, or pass consensus.Insecure()")
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.NoError(t, ctx.Err())
	}
	mustDial(t, ClientConfig{Addrs: only(serveOutward(t, Handler(scripted{}, Insecure())))})
	mustDial(t, ClientConfig{Addrs: only(serveOutward(t, Handler(claimsGuard{scripted{}, true})))})
}

func TestHandlerAcceptsAClientCertificate(t *testing.T) {
	ca, err := transport.NewThrowawayCA()
	require.NoError(t, err)
	node, err := ca.Identity("a")
	require.NoError(t, err)
	caller, err := ca.Identity("caller")
	require.NoError(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := &http.Server{Handler: Handler(scripted{})}
	go func() { _ = server.Serve(tls.NewListener(testkit.Outward(l), node.ServerTLS())) }()
	defer server.Close()
	mustDial(t, ClientConfig{Addrs: only("https://" + l.Addr().String()), TLS: caller.ClientTLS("a")})
}

func TestHandlerRejectsWebPages(t *testing.T) {
	status := func(host, site string, options ...HandlerOption) int {
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv6loopback})
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodPost, "/propose", strings.NewReader("1"))
		r.Host, r.RemoteAddr = host, "[::1]:50000"
		r.Header.Set("Sec-Fetch-Site", site)
		Handler(scripted{}, options...).ServeHTTP(w, r)
		return w.Code
	}
	require.Equal(t, http.StatusOK, status("localhost", "same-origin"))
	require.Equal(t, http.StatusForbidden, status("localhost", "cross-site"))
	require.Equal(t, http.StatusForbidden, status("localhost", "cross-site", Insecure()))
	require.Equal(t, http.StatusForbidden, status("app.example", "same-origin"))
	require.Equal(t, http.StatusOK, status("app.example", "same-origin", Hosts("app.example"), Hosts("other.example")))
}

func TestDialSendsNothingInTheClearBeyondTheLoopback(t *testing.T) {
	url, asked := serve(t, Handler(scripted{}))
	byRPC, _ := serveRPC(t, scripted{}, rpc.ServerConfig{}, nil)
	// Each address leads to a server on the loopback, by a connection that reports another machine.
	dialFar := func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		return testkit.Far(conn), nil
	}
	ctx := context.WithValue(shortly(t), callopt.DialKey{}, func(ctx context.Context, _ string) (net.Conn, error) {
		return dialFar(ctx, byRPC)
	})
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return dialFar(ctx, strings.TrimPrefix(url, "http://"))
	}}}
	for addr, text := range map[string]string{
		"192.0.2.7:7000":        `consensus: ClientConfig.Addrs, replica "a": .* set Identity, or set Insecure`,
		"http://192.0.2.7:8080": `consensus: ClientConfig.Addrs, replica "a": .* use https, or set Insecure`,
		"a.example:7000":        "set Identity, or set Insecure",
		"http://a.example":      "use https, or set Insecure",
	} {
		asked.Store(0)
		cfg := ClientConfig{Addrs: only(addr), HTTP: client}
		_, err := Dial(ctx, cfg)
		require.ErrorIs(t, err, exposure.ErrExposed, addr)
		require.Regexp(t, text, err.Error())
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome, addr)
		require.NoError(t, ctx.Err(), addr)
		require.Zero(t, asked.Load(), addr)

		cfg.Insecure, cfg.Addrs = true, only(strings.Replace(addr, "//a.example", "//localhost", 1)) // Handler rejects other names
		c, err := Dial(ctx, cfg)
		require.NoError(t, err, addr)
		require.NoError(t, c.Close())
	}
}

package httptunnel_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/httptunnel"
	"github.com/coterie-go/coterie/transport/internal/tunnel/tunneltest"
)

// testTLS returns the two sides of the certificate in package httptest.
var testTLS = sync.OnceValues(func() (server, client *tls.Config) {
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	client = s.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	client.NextProtos = []string{"h2", "http/1.1"} // as after its use in an http.Client
	return &tls.Config{Certificates: s.TLS.Certificates}, client
})

// kind returns the tunnel on a server that the function adjust, which may be nil, has changed.
func kind(https bool, adjust func(*http.Server)) tunneltest.Kind {
	var serverTLS, clientTLS *tls.Config
	if https {
		serverTLS, clientTLS = testTLS()
	}
	serve := func(tb testing.TB, socket net.Listener, address string, authorize func(string) error) (net.Listener, func() func()) {
		tb.Helper()
		peers, err := httptunnel.Listen(address, func(r *http.Request) error { return authorize(r.Header.Get("Authorization")) })
		require.NoError(tb, err)
		routes := http.NewServeMux()
		routes.Handle("GET /cluster", peers)
		server := &http.Server{Handler: routes, TLSConfig: serverTLS.Clone(), ErrorLog: log.New(io.Discard, "", 0)}
		if adjust != nil {
			adjust(server)
		}
		if https {
			go server.ServeTLS(socket, "", "")
		} else {
			go server.Serve(socket)
		}
		tb.Cleanup(func() { server.Close() })
		return peers, func() func() {
			assert.NoError(tb, server.Shutdown(context.Background()))
			return func() {}
		}
	}
	dialer := func(tb testing.TB, token string) tunneltest.Dial {
		tb.Helper()
		dial, err := httptunnel.Dialer("/cluster", clientTLS, func(r *http.Request) error {
			r.Header.Set("Authorization", token)
			return nil
		})
		require.NoError(tb, err)
		return dial
	}
	return tunneltest.Kind{Serve: serve, Dialer: dialer}
}

func TestHTTP(t *testing.T)  { tunneltest.Run(t, kind(false, nil)) }
func TestHTTPS(t *testing.T) { tunneltest.Run(t, kind(true, nil)) }

func BenchmarkSend(b *testing.B) { tunneltest.Benchmark(b, kind(true, nil)) }

func TestBehindNginx(t *testing.T) {
	serverTLS, _ := testTLS()
	tunneltest.RunBehindNginx(t, tunneltest.Kind{Serve: kind(false, nil).Serve, Dialer: kind(true, nil).Dialer}, tunneltest.Nginx{
		Certificate: serverTLS.Certificates[0],
		Needed:      "proxy_set_header Upgrade $http_upgrade;",
		Remedy:      "a proxy must pass on Upgrade and Connection",
	})
}

func admitAll(*http.Request) error { return nil }

func TestConstructorsNameEachMistake(t *testing.T) {
	_, err := httptunnel.Listen(":443", nil)
	require.ErrorContains(t, err, "httptunnel: authorize is nil")
	require.ErrorContains(t, err, `httptunnel: address is ":443"`)
	for _, path := range []string{"", "cluster", "*", "https://a:443/cluster", "/a\r\nHost: b", "/%"} {
		_, err := httptunnel.Dialer(path, nil, nil)
		require.ErrorContains(t, err, "httptunnel: path is", path)
	}
}

func TestServerThatCannotUpgradeIsNamed(t *testing.T) {
	onlyHTTP2 := func(s *http.Server) {
		s.Protocols = new(http.Protocols)
		s.Protocols.SetHTTP2(true)
		s.Protocols.SetUnencryptedHTTP2(true)
	}
	withTimeout := func(s *http.Server) { s.Handler = http.TimeoutHandler(s.Handler, time.Minute, "") }
	withoutRoute := func(s *http.Server) { s.Handler = http.NotFoundHandler() }
	redirecting := func(s *http.Server) { s.Handler = http.RedirectHandler("/login", http.StatusFound) }
	for text, adjust := range map[string]func(*http.Server){
		"a server with only HTTP/2":          onlyHTTP2,
		"http.TimeoutHandler, hides Hijack":  withTimeout,
		"no upgrade at /cluster: status 404": withoutRoute,
		"no upgrade at /cluster: status 302": redirecting,
	} {
		for _, https := range []bool{false, true} {
			t.Run(fmt.Sprint(text, "/https=", https), func(t *testing.T) {
				a, _ := kind(https, adjust).Pair(t)
				require.NoError(t, a.Send("b", nil))
				a.AwaitLog(t, text)
			})
		}
	}
}

func TestMissingClientCertificateIsNamed(t *testing.T) {
	k := kind(true, func(s *http.Server) { s.TLSConfig.ClientAuth = tls.RequireAnyClientCert })
	_, b := k.Pair(t)
	_, err := k.Dialer(t, tunneltest.Secret)(t.Context(), b.Addr().String())
	require.ErrorContains(t, err, "certificate required")
	require.NotContains(t, err.Error(), "HTTP/2")
}

func TestRequestInHTTP2IsNamed(t *testing.T) {
	peers, err := httptunnel.Listen("a:443", admitAll)
	require.NoError(t, err)
	server := httptest.NewUnstartedServer(peers)
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	response, err := server.Client().Get(server.URL)
	require.NoError(t, err)
	defer response.Body.Close()
	require.Equal(t, http.StatusHTTPVersionNotSupported, response.StatusCode)
}

func TestRejectedCallerLosesItsConnection(t *testing.T) {
	peers, err := httptunnel.Listen("a:443", func(*http.Request) error { return errors.New("no") })
	require.NoError(t, err)
	server := httptest.NewServer(peers)
	defer server.Close()
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
	_, err = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
	require.NoError(t, err)
	response, err := io.ReadAll(conn)
	require.NoError(t, err)
	require.Contains(t, string(response), "403 Forbidden")
}

func TestTimeoutsOfTheServerDoNotApply(t *testing.T) {
	const limit = 200 * time.Millisecond
	a, b := kind(false, func(s *http.Server) { s.ReadTimeout, s.WriteTimeout, s.IdleTimeout = limit, limit, limit }).Pair(t)
	a.Deliver(t, b, []byte("before"))
	dials := a.Metrics().Dials

	// The server closes this younger connection when its timeouts have passed.
	idle, err := net.Dial("tcp", b.Addr().String())
	require.NoError(t, err)
	defer idle.Close()
	_, err = io.ReadAll(idle)
	require.NoError(t, err)

	a.Deliver(t, b, []byte("after"))
	require.Equal(t, dials, a.Metrics().Dials)
}

func TestPrepareMayChangeOrFailTheRequest(t *testing.T) {
	seen := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { seen <- r.Host + r.RequestURI }))
	defer server.Close()
	var failure error
	dial, err := httptunnel.Dialer("/cluster?zone=1", nil, func(r *http.Request) error {
		r.Host = "shop.example"
		r.URL.Path = "/v1" + r.URL.Path
		return failure
	})
	require.NoError(t, err)
	for range 2 {
		_, err = dial(t.Context(), server.Listener.Addr().String())
		require.ErrorContains(t, err, "status 200")
		require.Equal(t, "shop.example/v1/cluster?zone=1", <-seen)
	}
	failure = errors.New("no token")
	_, err = dial(t.Context(), server.Listener.Addr().String())
	require.ErrorIs(t, err, failure)
}

func TestCertificateOfTheServerIsVerified(t *testing.T) {
	_, b := kind(true, nil).Pair(t)
	_, trusting := testTLS()
	misnamed := trusting.Clone()
	misnamed.ServerName = "other.test"
	for _, secure := range []*tls.Config{{}, misnamed} {
		dial, err := httptunnel.Dialer("/cluster", secure, nil)
		require.NoError(t, err)
		_, err = dial(t.Context(), b.Addr().String())
		require.ErrorAs(t, err, new(*tls.CertificateVerificationError))
	}
	require.Equal(t, []string{"h2", "http/1.1"}, trusting.NextProtos, "Dialer has changed the caller's Config")
}

// countingSocket counts the writes to its connections.
type countingSocket struct {
	net.Listener
	writes atomic.Int64
}

type countingConn struct {
	net.Conn
	writes *atomic.Int64
}

func (s *countingSocket) Accept() (net.Conn, error) {
	conn, err := s.Listener.Accept()
	return countingConn{conn, &s.writes}, err
}

func (c countingConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

// A write would block if the peer had stopped reading.
func TestCloseWritesNothing(t *testing.T) {
	k, socket := kind(true, nil), &countingSocket{Listener: tunneltest.Socket(t)}
	peers, _ := k.Serve(t, socket, socket.Addr().String(), func(string) error { return nil })
	_, accepted := k.Connect(t, peers)
	before := socket.writes.Load()
	require.NoError(t, accepted.Close())
	require.Equal(t, before, socket.writes.Load())
}

// respond serves one connection: it reads a request, and writes a response until the client has closed the connection.
func respond(t *testing.T, response io.Reader) (address string, closed <-chan struct{}) {
	socket, done := tunneltest.Socket(t), make(chan struct{})
	go func() {
		defer close(done)
		conn, err := socket.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		if _, err := http.ReadRequest(bufio.NewReader(conn)); err == nil {
			io.Copy(conn, response)
		}
	}()
	return socket.Addr().String(), done
}

type endless struct{}

func (endless) Read(b []byte) (int, error) { return copy(b, strings.Repeat("x", len(b))), nil }

func TestOtherResponsesFailWithAShortError(t *testing.T) {
	dial, err := httptunnel.Dialer("/cluster", nil, nil)
	require.NoError(t, err)
	for _, head := range []string{
		"",
		strings.Repeat("x", 5000) + "\r\n",
		"HTTP/1.1 200 OK\r\nEndless: ",
		"HTTP/1.1 200 OK\r\n\r\n",
		"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n",
	} {
		address, closed := respond(t, io.MultiReader(strings.NewReader(head), endless{}))
		_, err := dial(t.Context(), address)
		require.Error(t, err, head)
		require.Less(t, len(err.Error()), 1000, head)
		<-closed
	}
}

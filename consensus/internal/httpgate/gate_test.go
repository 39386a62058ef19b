package httpgate_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/internal/httpgate"
	"github.com/coterie-go/coterie/internal/testkit"
)

var (
	loopbackEnd = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 8080}
	routedEnd   = &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 8080}
)

// requestAt has the addresses that an http.Server would report. It passes no network.
func requestAt(local net.Addr, remote string) *http.Request {
	ctx := context.Background()
	if local != nil {
		ctx = context.WithValue(ctx, http.LocalAddrContextKey, local)
	}
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/data", nil)
	r.RemoteAddr = remote
	return r
}

func TestGateJudgesCallersByTheirConnection(t *testing.T) {
	for name, c := range map[string]struct {
		local    net.Addr
		remote   string
		stranger bool
	}{
		"the loopback":                          {loopbackEnd, "127.0.0.1:50000", false},
		"the loopback of IPv6":                  {&net.TCPAddr{IP: net.IPv6loopback}, "[::1]:50000", false},
		"httptest":                              {nil, httptest.NewRequest(http.MethodGet, "/", nil).RemoteAddr, false},
		"a call in the process":                 {nil, "", false},
		"a Unix socket":                         {&net.UnixAddr{Name: "socket"}, "@", false},
		"another machine":                       {routedEnd, "192.0.2.99:50000", true},
		"another machine on UDP":                {&net.UDPAddr{IP: routedEnd.IP}, "192.0.2.99:50000", true},
		"a forged RemoteAddr":                   {routedEnd, "127.0.0.1:50000", true},
		"a caller behind a proxy that names it": {loopbackEnd, "192.0.2.99", true},
		"a replaced context":                    {nil, "[2001:db8::1]:50000", true},
	} {
		r, gate := requestAt(c.local, c.remote), &httpgate.Gate{Log: new(testkit.Log).Logger()}
		assert.Equal(t, c.stranger, gate.Check(r) != nil, name)
		assert.NoError(t, gate.CheckProbe(r), name)
		assert.NoError(t, (&httpgate.Gate{Open: true}).Check(r), name)

		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{}}}
		assert.Equal(t, c.stranger, gate.Check(r) != nil, "%s, with an unverified certificate", name)
		r.TLS.VerifiedChains = [][]*x509.Certificate{{{}}}
		assert.NoError(t, gate.Check(r), name)
	}
}

func TestOpenGateKeepsWebPagesOutAndWarnsOnce(t *testing.T) {
	var log testkit.Log
	gate := &httpgate.Gate{Open: true, Hosts: []string{"Proxy.example"}, HostsName: "Config.Hosts", Log: log.Logger()}
	r := requestAt(loopbackEnd, "127.0.0.1:50000")
	r.Host = "proxy.example:8080"
	require.NoError(t, gate.Check(r))
	require.Empty(t, log.String())

	r.Host = "other.example"
	require.ErrorContains(t, gate.Check(r), "add the name to Config.Hosts")
	require.Error(t, gate.CheckProbe(r))

	r.Host = "localhost"
	r.Header.Set("Sec-Fetch-Site", "cross-site")
	require.ErrorContains(t, gate.Check(r), "cross-origin")
	require.Error(t, gate.CheckProbe(r))
	require.Equal(t, 1, strings.Count(log.String(), "level=WARN"))
}

package main

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestTrial(t *testing.T) {
	t.Parallel()
	require.NoError(t, trial(t.Context(), t.Output()))
}

func TestGracefulStopOfLeaderFailsNoWrite(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.startAll(bankSpec)
	writes := c.startLoad()
	leader := c.leader()
	writes.pause(leader)
	require.NoError(t, c.nodes[leader].stop())
	writes.waitForWrites()
	writes.finish()
}

func TestRequestInProgressFinishesAtShutdown(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.startAll(bankSpec)
	a := c.nodes["a"]
	shuttingDown := make(chan struct{})
	a.server.RegisterOnShutdown(func() { close(shuttingDown) })

	// With the header Expect, the client reads the body only when the handler asks for it.
	body, sender := io.Pipe()
	r := c.request("a", "POST /deposit", body)
	r.Header.Set("Expect", "100-continue")
	r.ContentLength = int64(len(`{"to": "ann", "cents": 7}`))
	go func() {
		defer sender.Close()
		io.WriteString(sender, `{"to": "ann", `)
		go a.stop()
		<-shuttingDown
		assert.Equal(t, http.StatusServiceUnavailable, probe(a), "the probe during the shutdown")
		io.WriteString(sender, `"cents": 7}`)
	}()
	reply, err := (&http.Transport{ExpectContinueTimeout: longestWait}).RoundTrip(r)
	require.NoError(t, err)
	reply.Body.Close()
	assert.Equal(t, http.StatusOK, reply.StatusCode)
	require.NoError(t, a.stop())
	c.expect("b", "GET /accounts/ann", "", "7")
}

func TestDrainingNodeIsNotReadyButServes(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.startAll(bankSpec)
	c.nodes["a"].drain = 2 * time.Second
	go c.nodes["a"].stop()
	c.eventually(func() bool {
		_, text := c.send("a", "GET /ready", "")
		return text == "shutting down"
	})
	c.expect("a", "POST /deposit", `{"to": "ann", "cents": 7}`, "7")
}

// probe calls the handler without a connection.
func probe(m *member) int {
	w := httptest.NewRecorder()
	m.server.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/ready", nil))
	return w.Code
}

func TestNodeThatIsCutOffIsNotReady(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.startAll(bankSpec)
	c.network.Lock()
	var probes sync.WaitGroup
	for id, m := range c.nodes {
		probes.Go(func() { assert.Equal(t, http.StatusServiceUnavailable, probe(m), "node %s", id) })
	}
	probes.Wait()
	c.network.Unlock()
	for _, id := range ids {
		c.waitReady(id)
	}
}

func TestStoppedNodeIsNotReady(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.startAll(bankSpec)
	require.NoError(t, c.nodes["a"].node.Close())
	c.eventually(c.nodes["a"].stopping.Load, "the service outlives its node")
	require.NoError(t, c.nodes["a"].stop())
	c.nodes["a"].stopping.Store(false) // the probe must also fail before the service has noticed
	assert.Equal(t, http.StatusServiceUnavailable, probe(c.nodes["a"]))
}

func TestErrorsMatchOnEachNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.startAll(bankSpec)
	c.expect("a", "POST /deposit", `{"to": "ann", "cents": 10}`, "10")
	c.expect("a", "POST /deposit", `{"to": "ice", "cents": 10}`, "10")
	c.expect("a", "POST /deposit", fmt.Sprintf(`{"to": "rich", "cents": %d}`, int64(math.MaxInt64)), "9223372036854775807")
	c.expect("a", "PUT /frozen/ice", "", "10")
	moves := map[error]Move{
		ErrInvalid:   {"ann", "bob", math.MinInt64},
		ErrNoAccount: {"nobody", "ann", 1},
		ErrFunds:     {"ann", "bob", 11},
		ErrOverflow:  {"ann", "rich", 1},
		ErrFrozen:    {"ice", "ann", 1},
	}
	for id, m := range c.nodes {
		for want, move := range moves {
			_, err := Transfer(c.ctx, m.proposer, move)
			assert.ErrorIs(t, err, want, "node %s", id)
			assert.NotErrorIs(t, err, coterie.ErrUnknownOutcome, "node %s", id)
		}
		_, err := Balance(c.ctx, m.proposer, "bob")
		assert.ErrorIs(t, err, ErrNoAccount, "node %s", id)
		c.expect(id, "GET /accounts/ann", "", "10")
	}
}

func TestBadRequestsGetTheirStatus(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.startAll(bankSpec)
	c.expect("a", "POST /deposit", `{"to": "ann", "cents": 10}`, "10")
	for _, bad := range []struct {
		route, body string
		status      int
		text        string
	}{
		{"POST /deposit", ``, 400, "the JSON in the body"},
		{"POST /deposit", `null`, 400, "does not match"},
		{"POST /deposit", `{"to": "ann", "euros": 1}`, 400, `unknown field "euros"`},
		{"POST /deposit", `{"to": "ann", "cents": 1} {}`, 400, "more than one JSON value"},
		{"POST /deposit", `{"to": "ann", "cents": 0}`, 400, "must be positive"},
		{"POST /deposit", `{"to": "ann", "cents": 9223372036854775808}`, 400, "int64"},
		{"POST /deposit", "{\"to\": \"\xff\", \"cents\": 1}", 400, "does not match"},
		{"POST /deposit", `{"to": "ann", "cents": 9223372036854775807}`, 409, "overflow"},
		{"POST /deposit", `{"to": "ann", "cents": 1}` + strings.Repeat(" ", maxBodyBytes), 413, "4096 bytes"},
		{"POST /transfer", `{"from": "ann", "to": "bob", "cents": 11}`, 409, "ann has 10 cents"},
		{"GET /accounts/bob", ``, 404, "no such account"},
		{"GET /accounts/%ff", ``, 400, "cannot be stored whole"},
		{"GET /cluster", ``, 403, "not authorized"},
	} {
		status, text := c.send("b", bad.route, bad.body)
		assert.Equal(t, bad.status, status, "%s %.60s", bad.route, bad.body)
		assert.Contains(t, text, bad.text)
	}
	c.expect("a", "GET /accounts/ann", "", "10")
}

func TestUnknownOutcomeHasItsOwnStatus(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.startAll(bankSpec)
	leader := c.leader()
	c.expect(leader, "POST /deposit", `{"to": "ann", "cents": 1}`, "1")
	c.network.Lock()
	defer c.network.Unlock()
	statusOf := func(route, body string) int {
		ctx, cancel := context.WithTimeout(c.ctx, 500*time.Millisecond)
		defer cancel()
		w := httptest.NewRecorder()
		c.nodes[leader].server.Handler.ServeHTTP(w, c.request(leader, route, strings.NewReader(body)).WithContext(ctx))
		return w.Code
	}
	assert.Equal(t, http.StatusGatewayTimeout, statusOf("POST /deposit", `{"to": "ann", "cents": 1}`))
	assert.Equal(t, http.StatusServiceUnavailable, statusOf("GET /accounts/ann", ""))
}

func TestNodeWithWrongSecretIsRejected(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.startAll(bankSpec)
	require.NoError(t, c.nodes["c"].stop())
	c.adjust = func(cfg *config) { cfg.Secret = "" }
	require.ErrorContains(t, c.tryStart("c", bankSpec), "set CLUSTER_SECRET")

	c.adjust = func(cfg *config) { cfg.Secret = "another secret" }
	c.start("c", bankSpec)
	c.expect("a", "POST /deposit", `{"to": "ann", "cents": 1}`, "1")
	assert.Equal(t, http.StatusServiceUnavailable, probe(c.nodes["c"]))
	assert.Empty(t, c.nodes["c"].node.Status().Leader)
}

func TestHTTPS(t *testing.T) {
	t.Parallel()
	trusted, err := writeCertificate(t).loadTLS()
	require.NoError(t, err)
	c := newCluster(t)
	c.scheme = "https"
	c.client.Transport = &http.Transport{TLSClientConfig: trusted.Clone(), ForceAttemptHTTP2: true, DisableKeepAlives: true}
	c.adjust = func(cfg *config) { cfg.TLS = trusted }
	c.startAll(bankSpec)
	c.expect("a", "POST /deposit", `{"to": "ann", "cents": 1}`, "1")
	c.expect("c", "GET /accounts/ann", "", "1")

	foreign, err := writeCertificate(t).loadTLS()
	require.NoError(t, err)
	require.NoError(t, c.nodes["c"].stop())
	c.adjust = func(cfg *config) { cfg.TLS = foreign }
	c.start("c", bankSpec)
	assert.Equal(t, http.StatusServiceUnavailable, probe(c.nodes["c"]), "a node of another CA")
}

// writeCertificate returns the flags for a certificate that is its own CA.
func writeCertificate(t *testing.T) options {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	certificate, err := x509.CreateCertificate(nil, template, template, public, private)
	require.NoError(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	require.NoError(t, err)
	write := func(kind string, der []byte) string {
		name := filepath.Join(t.TempDir(), "file.pem")
		require.NoError(t, os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
		return name
	}
	return options{cert: write("CERTIFICATE", certificate), ca: write("CERTIFICATE", certificate), key: write("PRIVATE KEY", key)}
}

func TestBadFlagsAreRejected(t *testing.T) {
	t.Parallel()
	for want, spoil := range map[string]func(*options){
		"needs -id, -dir":          func(o *options) { o.dir = "" },
		`-peers has "b"`:           func(o *options) { o.peers += ",b" },
		"list each node once":      func(o *options) { o.peers += "," + o.peers },
		"lacks this node, b":       func(o *options) { o.id = "b" },
		"HTTPS needs":              func(o *options) { o.key = "" },
		"-cert and -key":           func(o *options) { o.key = o.cert },
		"holds no PEM certificate": func(o *options) { o.ca = o.key },
	} {
		o := writeCertificate(t)
		o.id, o.dir, o.listen, o.peers = "a", t.TempDir(), "127.0.0.1:0", "a=127.0.0.1:1"
		_, err := o.config()
		require.NoError(t, err)
		spoil(&o)
		_, err = o.config()
		assert.ErrorContains(t, err, want)
	}
}

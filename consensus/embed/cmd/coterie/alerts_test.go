package main

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/transport"
)

func TestEndingCertificateWarnsAndEachAlertHasItsMetrics(t *testing.T) {
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	require.NoError(t, issue(file("roots"), &x509.Certificate{
		Subject: pkix.Name{CommonName: "old"}, NotAfter: time.Now().Add(10 * time.Minute), IsCA: true, BasicConstraintsValid: true,
	}, nil))
	call("", "certs", "-dir", dir, "-days", "1", "single").ok(t)
	node, err := embed.Start(embed.Config{Dir: t.TempDir(), CertFile: file("single.pem"), KeyFile: file("single-key.pem"), RootsFile: file("roots.pem")})
	require.NoError(t, err)
	defer node.Shutdown(t.Context())
	_, err = node.KV().Status(t.Context())
	require.NoError(t, err)
	assert.Regexp(t, `^node single: the certificate "CN=old" ends at \S+ renew it$`, strings.Join(node.Overview(t.Context()).Warnings, ""))

	shown := httptest.NewRecorder()
	node.Handler().ServeHTTP(shown, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	rules, err := os.ReadFile("../../../../docs/alerts.yml")
	require.NoError(t, err)
	names := regexp.MustCompile(`\b(embed|raft|driver|kv|mq)_\w+`).FindAllString(string(rules), -1)
	require.NotEmpty(t, names)
	shown.Body.Write(metricsOfALeader(t))
	for _, name := range names {
		assert.True(t, regexp.MustCompile(`\n`+name+`[ {]`).Match(shown.Body.Bytes()), name)
	}
	assert.Contains(t, shown.Body.String(), "\nraft_peers_match{peer=\"b\"} ", "the rule for lag needs exactly this label")
}

// metricsOfALeader returns the metrics of a node with a peer. A single node lacks the metrics of peers.
func metricsOfALeader(t *testing.T) []byte {
	t.Helper()
	shown := httptest.NewRecorder()
	synctest.Test(t, func(t *testing.T) {
		link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		defer link.Close()
		node, err := embed.Start(embed.Config{ID: "a", Dir: t.TempDir(), Peers: map[coterie.NodeID]string{"a": ""}, Found: true, Transport: link})
		require.NoError(t, err)
		defer node.Shutdown(t.Context())
		require.NoError(t, node.Add(t.Context(), "b", ""))
		node.Handler().ServeHTTP(shown, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	})
	return shown.Body.Bytes()
}

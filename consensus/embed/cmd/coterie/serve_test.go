package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

// No process can listen on the port 99999. So the error of Listen shows that serve has tried, and the test opens no port
// beyond the loopback.
func TestServeRejectsBeforeItListens(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	serve := func(flags string) result {
		return call("", append([]string{"serve", "-dir", dir, "-http", "127.0.0.1:99999"}, strings.Fields(flags)...)...)
	}
	for _, flags := range []string{"-http :99999", "-http 0.0.0.0:99999", "-http [::]:99999", "-listen :99999", "-id a -peers a=a.invalid:99999"} {
		serve(flags).fails(t, exitUsage, "beyond the loopback needs -cert-file")
		serve(flags+" -insecure").fails(t, exitFailed, "choose another address by -http")
	}
	serve("-dev").fails(t, exitUsage, "leave out -dev")
	serve("-found true").fails(t, exitUsage, `"true" is not a flag`)
	serve("-dir=").fails(t, exitUsage, "give a directory")
	serve("-http 127.0.0.1:0 -id b -peers a=127.0.0.1:99999").fails(t, exitFailed, "-peers does not name this node")
	assert.NoDirExists(t, dir)
}

func TestDevWritesNoFile(t *testing.T) {
	t.Chdir(t.TempDir())
	n := single(t, "-dev")
	n.call("put", "k", "v").ok(t)
	n.stop()
	files, err := os.ReadDir(".")
	require.NoError(t, err)
	assert.Empty(t, files)
	assert.Contains(t, n.log.String(), "url=http://"+n.http)
}

func TestADirectoryHasOneNodeAndKeepsItsData(t *testing.T) {
	dir := t.TempDir()
	n := single(t, "-dir", dir)
	n.call("put", "k", "v").ok(t)
	call("", "serve", "-dir", dir, "-http", "127.0.0.1:0").fails(t, exitFailed, "stop the other process")
	n.stop()
	call("", "serve", "-dir", dir, "-http", "127.0.0.1:0", "-id", "b").fails(t, exitFailed, `keep "single" as its -id`)
	t.Setenv("COTERIE_DIR", dir)
	t.Setenv("COTERIE_URL", n.http)
	n.serve()
	n.retry("status")
	assert.Equal(t, "v", call("", "get", "k").ok(t))
}

func certFlags(dir, name string) []string {
	base := filepath.Join(dir, name)
	return []string{"-cert-file", base + ".pem", "-key-file", base + "-key.pem", "-roots-file", filepath.Join(dir, "roots.pem")}
}

func TestCertsReplacesNoFileByAccident(t *testing.T) {
	dir := t.TempDir()
	assert.Equal(t, "a: "+strings.Join(certFlags(dir, "a"), " ")+"\n", call("", "certs", "-dir", dir, "a").ok(t))
	call("", "certs", "-dir", dir, "b", "a").fails(t, exitFailed, "-renew")
	for _, name := range []string{"roots", "a-key", "../a", "=host", "a=one,b=two"} {
		call("", "certs", "-dir", dir, "-renew", name).fails(t, exitUsage, "want letters")
	}
	partial := t.TempDir()
	for _, file := range []string{"a.pem", "a-key.pem", "roots.pem"} {
		call("", "certs", "-dir", partial, "-renew", "a").fails(t, exitFailed, file+": ")
		require.NoError(t, os.WriteFile(filepath.Join(partial, file), nil, 0o600))
	}
	call("", "certs", "-dir", dir, "-renew", "a=a.example,[::2]:7000").ok(t)
	call("", "certs", "-dir", dir, "-renew", "a").ok(t)
	renewed, err := tls.LoadX509KeyPair(filepath.Join(dir, "a.pem"), filepath.Join(dir, "a-key.pem"))
	require.NoError(t, err)
	assert.NoError(t, renewed.Leaf.VerifyHostname("a.example"))
	assert.NoError(t, renewed.Leaf.VerifyHostname("::2"))
	require.NoError(t, os.Remove(filepath.Join(dir, "roots-key.pem")))
	call("", "certs", "-dir", dir, "b").fails(t, exitFailed, "the directory that has roots-key.pem")
	assert.NoFileExists(t, filepath.Join(dir, "b.pem"))
}

func TestTLS(t *testing.T) {
	t.Parallel()
	nodes, dir, foreign := newNodes(t, "ab", quick...), t.TempDir(), t.TempDir()
	a := nodes[0]
	call("", "certs", "-dir", dir, "-days", "40", "admin", "a="+a.http, "b="+nodes[1].http).ok(t)
	call("", "certs", "-dir", foreign, "admin").ok(t)
	for _, n := range nodes {
		n.flags, n.client = append(n.flags, certFlags(dir, n.id)...), certFlags(dir, "admin")
	}
	startAll(nodes)
	settled(t, nodes...)
	a.retry("put", "k", "v")

	put := func(flags ...string) result {
		return call("", append([]string{"put", "k", "other", "-url", a.http}, flags...)...)
	}
	put(certFlags(foreign, "admin")...).fails(t, exitFailed, "unknown authority")
	put(append(certFlags(foreign, "admin"), "-roots-file", filepath.Join(dir, "roots.pem"))...).fails(t, exitFailed, "certificate")
	put("-roots-file", filepath.Join(dir, "roots.pem")).fails(t, exitFailed, "show a client certificate")
	assert.NotZero(t, put().code)
	assert.Equal(t, "v", nodes[1].retry("get", "k"))

	admin, err := transport.LoadIdentity(a.client[1], a.client[3], a.client[5])
	require.NoError(t, err)
	anonymous := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: admin.Roots}}}
	get := func(path string) *http.Response {
		response, err := anonymous.Get("https://" + a.http + path)
		require.NoError(t, err)
		response.Body.Close()
		return response
	}
	for _, path := range []string{"/", "/metrics", "/v1/kv/k", "/v1/admin/backup", "/healthz/../v1/kv/k"} {
		assert.Equal(t, http.StatusForbidden, get(path).StatusCode, path)
	}
	await(t, func() (bool, any) { r := get("/readyz"); return r.StatusCode == http.StatusOK, r.Status })

	previous := get("/healthz").TLS.PeerCertificates[0].NotAfter
	call("", "certs", "-dir", dir, "-renew", "a="+a.http).ok(t)
	await(t, func() (bool, any) {
		end := get("/healthz").TLS.PeerCertificates[0].NotAfter
		return end.After(previous), end
	})
	nodes[1].stop() // the next connection between the nodes has the new certificate
	nodes[1].start(nodes)
	assert.Equal(t, "v", nodes[1].retry("get", "k"))
}

func TestTheLastNodeStopsWithinTwoSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, nodes := transport.NewNetwork(transport.NetworkConfig{}), map[coterie.NodeID]*embed.Node{}
		peers := map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
		for id := range peers {
			link := network.Join(id)
			defer link.Close()
			node, err := embed.Start(embed.Config{ID: id, Peers: peers, Found: true, Dir: t.TempDir(), Transport: link})
			require.NoError(t, err)
			nodes[id] = node
		}
		listener := testkit.NewPipes()
		ctx, signal := context.WithCancel(t.Context())
		stopped := make(chan error)
		go func() {
			stopped <- serveNode(ctx, nodes["a"], nodes["a"].Handler(), listener, slog.New(slog.DiscardHandler))
		}()

		client := http.Client{Transport: &http.Transport{DialContext: listener.DialContext}}
		write := func() int {
			response, err := client.Post("http://localhost/v1/txn", "", strings.NewReader(`{"then": [{"put": {"key": "k"}}]}`))
			if !assert.NoError(t, err) {
				return 0
			}
			response.Body.Close()
			return response.StatusCode
		}
		unread, err := client.Get("http://localhost/v1/watch?key=k")
		require.NoError(t, err)
		defer unread.Body.Close()
		require.Equal(t, http.StatusOK, write())
		require.NoError(t, nodes["b"].Shutdown(ctx))
		require.NoError(t, nodes["c"].Shutdown(ctx))
		var waiting sync.WaitGroup
		waiting.Go(func() { assert.Contains(t, []int{http.StatusServiceUnavailable, http.StatusGatewayTimeout}, write()) })
		synctest.Wait()

		begun := time.Now()
		signal()
		assert.NoError(t, <-stopped)
		assert.LessOrEqual(t, time.Since(begun), 2*time.Second)
		waiting.Wait()
	})
}

func TestHeapFloorYieldsToTheOperator(t *testing.T) {
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "100MiB")
	assert.Zero(t, len(heapFloor()))
	t.Setenv("GOMEMLIMIT", "")
	assert.NotZero(t, len(heapFloor()))
}

func TestARevokedCertificateEndsItsRequests(t *testing.T) {
	ca, _ := transport.NewThrowawayCA()
	node, _ := ca.Identity("a")
	admin, _ := ca.Identity("admin")
	require.NoError(t, ca.Revoke(admin))
	handler := demandCertificate(node, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		newer, _ := ca.Identity("a")
		assert.NoError(t, node.Renew(newer))
		assert.ErrorIs(t, context.Cause(r.Context()), transport.ErrRevoked)
	}))
	for _, status := range []int{http.StatusOK, http.StatusForbidden} {
		w, r, chain := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/v1/watch", nil), []*x509.Certificate{admin.Certificate.Leaf}
		r.TLS = &tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}
		handler.ServeHTTP(w, r)
		assert.Equal(t, status, w.Code)
	}
}

func TestTheCommandSendsItsToken(t *testing.T) {
	t.Setenv("COTERIE_TOKEN", "ann\n")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "Bearer ann", r.Header.Get("Authorization"))
		http.Error(w, `{"error":"refused","code":"unauthenticated"}`, http.StatusUnauthorized)
	}))
	defer server.Close()
	call("", "get", "k", "-url", server.URL).fails(t, exitFailed, "COTERIE_TOKEN")
}

func TestProcedureShutOutANodeAfterARenewal(t *testing.T) {
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("needs openssl")
	}
	dir := t.TempDir()
	call("", "certs", "-dir", dir, "c").ok(t)
	call("", "certs", "-dir", dir, "-renew", "c").ok(t)
	page, err := os.ReadFile("../../../../docs/operations.md")
	require.NoError(t, err)
	shell := exec.Command("sh", "-euc", string(regexp.MustCompile("(?s)## Shut out a node\n.*?```sh\n(.*?)```").FindSubmatch(page)[1]))
	shell.Dir = dir
	out, err := shell.CombinedOutput()
	require.NoError(t, err, string(out))
	require.Equal(t, 2, strings.Count(string(out), "Revoking Certificate"))
	call("", "certs", "-dir", dir, "-renew", "c").fails(t, exitFailed, "for a new key")
}

package main

import (
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func (n *node) proxy() http.Handler {
	return httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.http})
}

// faulty returns the URL of a server that passes the probes.
func faulty(t *testing.T, answer http.HandlerFunc) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/healthz" {
			answer(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func answering(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) }
}

func TestLostResponseNeverDoublesAWrite(t *testing.T) {
	n := single(t, "-dev")
	for name, lose := range map[string]http.HandlerFunc{
		"unknown": answering(http.StatusGatewayTimeout, `{"error": "x", "code": "unknown_outcome"}`),
		"proxy":   answering(http.StatusServiceUnavailable, `{"error": "upstream reset"}`),
		"cut":     func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"short":   func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "9") },
	} {
		both := faulty(t, func(w http.ResponseWriter, r *http.Request) {
			n.proxy().ServeHTTP(httptest.NewRecorder(), r)
			lose(w, r)
		}) + "," + n.http
		call("", "queue", "declare", name, "{}", "-url", both).ok(t)
		call("", "queue", "publish", name, "1", "-url", both).ok(t)
		call("", "queue", "publish", name, "2", "-url", both).ok(t)
		call("", "queue", "take", name, "-url", both).fails(t, exitUnknown, "may have happened")
		info := decode[struct{ Depth, Waiting int }](t, call("", "queue", "info", name, "-json", "-url", both).ok(t))
		assert.Equal(t, [2]int{2, 1}, [2]int{info.Depth, info.Waiting}, name)
	}
}

func TestWriteWithoutAKeyPassesOnlyANodeThatHasDoneNothing(t *testing.T) {
	n := single(t, "-dev")
	n.call("queue", "declare", "q", "{}").ok(t)
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer frozen.Close()
	for first, code := range map[string]int{
		freeAddress(t):         0,
		frozen.Addr().String(): 0,
		faulty(t, answering(http.StatusServiceUnavailable, `{"error": "x", "code": "unavailable"}`)): 0,
		faulty(t, answering(http.StatusOK, "<html>")):                                                exitFailed,
		faulty(t, answering(http.StatusNotFound, "<html>")):                                          exitFailed,
	} {
		r := call("", "queue", "take", "q", "-url", first+","+n.http)
		assert.Equal(t, code, r.code, r.log)
	}
}

func TestFullTableGivesOneWriteWithoutAKey(t *testing.T) {
	n := single(t, "-dev", "-idempotency-bytes", "1")
	n.call("put", "k", "1").ok(t)
	assert.Equal(t, "revision: 2\n", n.call("put", "k", "2").ok(t))
	call("", "put", "k", "3", "-url", faulty(t, answering(http.StatusBadGateway, ""))+","+n.http).fails(t, exitUnknown, "-idempotency-bytes")
	assert.Equal(t, "2", n.call("get", "k").ok(t))
}

func TestCommandKnowsTheRoutesThatObeyAKey(t *testing.T) {
	manual, err := os.ReadFile("../../../../docs/http.md")
	require.NoError(t, err)
	rows := regexp.MustCompile("(?m)^\\| `([A-Z]+) (/.*?)`.*").FindAllStringSubmatch(string(manual), -1)
	require.NotEmpty(t, rows)
	for _, row := range rows {
		if !strings.HasPrefix(row[2], "/v1/leases") { // the command has no leases
			assert.Equal(t, strings.Contains(row[0], "| yes |"), obeysKey(row[1], row[2]), row[0])
		}
	}
}

func TestStalledBackupEnds(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	stalling := faulty(t, func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	call("", "backup", t.TempDir(), "-timeout", "1ms", "-url", stalling).fails(t, exitFailed, errStalled.Error())
}

func TestRootsAloneAreEnoughForHTTPS(t *testing.T) {
	server := httptest.NewTLSServer(single(t, "-dev").proxy())
	defer server.Close()
	roots := filepath.Join(t.TempDir(), "roots.pem")
	require.NoError(t, os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	call("", "put", "k", "v", "-url", server.Listener.Addr().String(), "-roots-file", roots).ok(t)
	call("", "put", "k", "v", "-url", server.URL).fails(t, exitFailed, "certificate")
}

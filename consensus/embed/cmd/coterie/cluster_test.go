package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestURLOfAnotherClusterGetsNoWrite(t *testing.T) {
	t.Parallel()
	own, other := single(t, "-dev"), single(t, "-dev")
	own.call("put", "ready", "yes").ok(t)
	other.call("put", "k", "old").ok(t)
	first, second := newFront(t, own, 0), newFront(t, own, 0)
	hidden := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/healthz" {
			other.proxy().ServeHTTP(w, r)
		}
	}))
	defer hidden.Close()
	for _, wrong := range []string{urls(other), hidden.URL} {
		call("", "put", "k", wrong, "-url", strings.Join([]string{wrong, first.url, second.url}, ",")).ok(t)
		require.Contains(t, own.call("get", "k").out, wrong)
	}
	require.Contains(t, call("", "put", "k", "tie", "-url", urls(other, own)).log, "several clusters")
	require.Contains(t, other.call("get", "k").out, "old")
}

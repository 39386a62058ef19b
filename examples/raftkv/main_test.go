package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
)

// TestMain lets the test binary be a replica too: a cluster starts its own executable.
func TestMain(m *testing.M) {
	if slices.Contains(os.Args, "-id") {
		main()
		return
	}
	os.Exit(m.Run())
}

func TestNothingIsLostWhenLeadersAreKilled(t *testing.T) {
	t.Parallel()
	require.NoError(t, demonstrate(t.Context(), plan{keys: 600}))
}

func TestNothingIsLostWhenMembersChange(t *testing.T) {
	long(t)
	t.Parallel()
	require.NoError(t, demonstrate(t.Context(), plan{keys: 200, reconfigure: true}))
}

func TestNothingIsLostInASoak(t *testing.T) {
	long(t)
	t.Parallel()
	require.NoError(t, demonstrate(t.Context(), plan{keys: 200, soak: time.Second}))
}

func TestImpossibleFlagsAreRejected(t *testing.T) {
	require.ErrorContains(t, demonstrate(t.Context(), plan{keys: 0}), "-keys is 0")
	require.ErrorContains(t, demonstrate(t.Context(), plan{keys: 1, soak: -time.Hour}), "-soak is -1h")
}

func TestSimulationWritesItsDiagram(t *testing.T) {
	file := filepath.Join(t.TempDir(), "out.html")
	require.NoError(t, simulate(file))
	page, err := os.ReadFile(file)
	require.NoError(t, err)
	assert.True(t, strings.HasPrefix(string(page), "<!DOCTYPE html>") || strings.HasPrefix(string(page), "<!doctype html>"))
	assert.Contains(t, string(page), "AppendEntries")
}

func TestIdentifiersAreTheLibrarys(t *testing.T) {
	long(t)
	pairs, err := identifiers(1 << 20)
	require.NoError(t, err)
	i := slices.IndexFunc(pairs, func(p pair) bool { return p.key == "errors.Is" })
	require.GreaterOrEqual(t, i, 0)
	assert.Equal(t, "Is reports whether any error in err's tree matches target.", pairs[i].value)
	assert.Greater(t, len(pairs), 5000)
}

// TestKeys does what the lines for curl say.
func TestKeys(t *testing.T) {
	t.Parallel()
	c, err := startCluster(t.Context(), t.TempDir())
	require.NoError(t, err)
	defer func() { require.NoError(t, c.stop()) }()
	leader, err := c.leader(t.Context())
	require.NoError(t, err)
	curl := func(method string, id coterie.NodeID, key, value string) (int, string) {
		req, err := http.NewRequestWithContext(t.Context(), method, c.urls[id]+"/kv/"+key, strings.NewReader(value))
		require.NoError(t, err)
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return resp.StatusCode, string(text)
	}
	status, text := curl("PUT", leader, "greetings/first", "hello")
	require.Equal(t, http.StatusOK, status, text)
	require.Equal(t, "revision 1\n", text)
	for _, id := range c.ids {
		status, text = curl("GET", id, "greetings/first", "")
		require.Equal(t, http.StatusOK, status, text)
		require.Equal(t, "hello\n", text)
		status, _ = curl("GET", id, "greetings/second", "")
		require.Equal(t, http.StatusNotFound, status)
		status, text = curl("PUT", id, "greetings/from-"+string(id), "hi") // a follower passes it on
		require.Equal(t, http.StatusOK, status, text)
	}
	status, text = curl("PUT", leader, strings.Repeat("k", kv.MaxKeyBytes+1), "long")
	require.Equal(t, http.StatusBadRequest, status, text)
}

// long skips a slow test unless COTERIE_FULL or COTERIE_SOAK is 1.
func long(t *testing.T) {
	if os.Getenv("COTERIE_FULL") != "1" && os.Getenv("COTERIE_SOAK") != "1" {
		t.Skip("runs with COTERIE_FULL=1")
	}
}

package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/embed"
)

// oddName has a character of each kind that a terminal obeys, and ordinary text.
const oddName = "Größe日本\x1b[2J\a\r\x7f\u009b\u202e\u2066\nforged\tfield"

func assertHarmless(t *testing.T, text string) {
	t.Helper()
	assert.Contains(t, text, "Größe日本")
	assert.False(t, strings.ContainsAny(text, "\x1b\a\r\x7f\u009b\u202e\u2066"), "%q", text)
	assert.NotContains(t, text, "\nforged")
	assert.NotContains(t, text, "\tfield")
}

// serveOddNames returns the URL of a server that has oddName in each text of its responses.
func serveOddNames(t *testing.T) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var response any
		switch r.URL.Path {
		case statusPath:
			member := embed.Member{ID: oddName, Address: oddName, Role: oddName, Problem: oddName, Version: oddName}
			response = embed.Overview{ID: oddName, Cluster: oddName, Problem: oddName, Members: []embed.Member{member}, Warnings: []string{oddName}}
		case "/v1/kv":
			response = map[string]any{"kvs": []any{map[string]any{"key": oddName, "value": oddName}}}
		case "/v1/queues":
			response = map[string]any{oddName: []string{oddName}}
		default:
			w.WriteHeader(http.StatusNotFound)
			response = map[string]any{"code": "not_found", "error": "no queue " + oddName}
		}
		assert.NoError(t, json.NewEncoder(w).Encode(response))
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestNamesAndErrorsOfAServerAreEscaped(t *testing.T) {
	url := serveOddNames(t)
	for _, command := range []string{"status", "health", "queue list", "queue info q", "get -prefix k"} {
		r := call("", append(strings.Fields(command), "-url", url)...)
		assertHarmless(t, r.out+r.log)
	}
	assertHarmless(t, call("", "backups", oddName).log)
}

func TestAPipeGetsExactData(t *testing.T) {
	url := serveOddNames(t)
	require.Equal(t, oddName, call("", "get", "k", "-url", url).ok(t))
	value, err := json.Marshal(oddName)
	require.NoError(t, err)
	require.Contains(t, call("", "get", "k", "-json", "-url", url).ok(t), string(value))
}

func TestEscaperJoinsCharactersAcrossWrites(t *testing.T) {
	var text strings.Builder
	e := &escaper{raw: &text}
	for _, b := range []byte("日\u202e\x9b\xe6\ufffd👩\u200d💻\t\n") {
		n, err := e.Write([]byte{b})
		require.NoError(t, err)
		require.Equal(t, 1, n)
	}
	require.Equal(t, `日\u202e\x9b\xe6`+"\ufffd👩\u200d💻\t\n", text.String())
}

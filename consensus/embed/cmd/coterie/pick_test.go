package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// front stands before a node, and says that it has no leader for some probes of /readyz.
type front struct {
	url      string
	requests atomic.Int64 // without the probes
	timeout  atomic.Value // the parameter of the last request
}

const forever = 1 << 60

func newFront(t *testing.T, n *node, unreadyProbes int64) *front {
	t.Helper()
	f := new(front)
	var probes atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" && probes.Add(1) <= unreadyProbes {
			http.Error(w, "embed: no leader is known", http.StatusServiceUnavailable)
			return
		}
		if r.URL.Path != "/readyz" && r.URL.Path != "/healthz" {
			f.requests.Add(1)
			f.timeout.Store(r.URL.Query().Get("timeout"))
		}
		n.proxy().ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	f.url = server.URL
	return f
}

func TestANodeWithoutALeaderGetsNoRequest(t *testing.T) {
	t.Parallel()
	n := single(t, "-dev")
	n.call("queue", "declare", "q", "{}").ok(t)
	// The second node is ready at once, or after an election of two rounds of probes.
	for _, election := range []int64{0, 2} {
		for _, command := range []string{"put k v", "get k", "queue take q"} {
			cut, good := newFront(t, n, forever), newFront(t, n, election)
			call("", append(strings.Fields(command), "-timeout", "50s", "-url", cut.url+","+good.url)...).ok(t)
			assert.Zero(t, cut.requests.Load(), command)
			assert.EqualValues(t, 1, good.requests.Load(), command)
		}
	}
}

func TestARequestIsSentAlthoughNoNodeIsReady(t *testing.T) {
	t.Parallel()
	n := single(t, "-dev")
	first, second := newFront(t, n, forever), newFront(t, n, forever)
	all := freeAddress(t) + "," + first.url + "," + second.url
	// These would outlast the minute of call if they waited for a ready node.
	call("", "status", "-timeout", "1h", "-url", all).ok(t)
	call("", "put", "k", "v", "-timeout", "1h", "-url", first.url).ok(t)
	require.EqualValues(t, 2, first.requests.Load())
	call("", "put", "k", "v", "-timeout", "300ms", "-url", all) // on a busy machine the write may time out
	require.Greater(t, first.requests.Load()+second.requests.Load(), int64(2))
	require.Contains(t, []any{first.timeout.Load(), second.timeout.Load()}, "75ms", "the wait for a ready node is part of -timeout")
}

// The command tells the response of a node from the response of a proxy by its text.
func TestARealNodeWithoutAClusterIsPassed(t *testing.T) {
	t.Parallel()
	n, lonely := single(t, "-dev"), newNodes(t, "ab")
	lonely[0].start(lonely)
	await(t, func() (bool, any) { r := lonely[0].call("status"); return strings.Contains(r.log, "embed: "), r })
	call("", "put", "k", "v", "-timeout", "1h", "-url", urls(lonely[0], n)).ok(t)
}

func TestStatusShowsVersionsBelowItsTable(t *testing.T) {
	const members = `{"members":[{"id":"a","role":"leader","version":"v1.2.3"},{"id":"b","role":"voter","problem":"no answer"}]}`
	shown := call("", "status", "-url", faulty(t, answering(http.StatusOK, members))).ok(t)
	assert.Regexp(t, `^MEMBER +ADDRESS +ROLE +APPLIED +LAG +STATE\na +- +leader +0 +0 +ready\n`, shown)
	assert.Contains(t, shown, "\nversion  a: v1.2.3\nversion  b: unknown\n")
}

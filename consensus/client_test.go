package consensus

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/transport/rpc"
)

// scripted is a Replica that always answers with one error.
type scripted struct{ err error }

func (s scripted) Propose(context.Context, []byte) ([]byte, error)        { return nil, s.err }
func (s scripted) Read(context.Context, []byte) ([]byte, error)           { return nil, s.err }
func (s scripted) ProposeAs(context.Context, Tag, []byte) ([]byte, error) { return nil, s.err }
func (s scripted) OpenSession(context.Context) (uint64, error)            { return 0, s.err }
func (s scripted) EndSession(context.Context, uint64) error               { return s.err }
func (s scripted) Status() coterie.Status                                 { return coterie.Status{ID: "s"} }
func (s scripted) Close() error                                           { return nil }

// serve serves what h makes of requests and counts them.
func serve(t *testing.T, h http.Handler) (url string, asked *atomic.Int64) {
	t.Helper()
	asked = new(atomic.Int64)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		h.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	return s.URL, asked
}

// aimAt sets the replica that a Client asks next. The census of Dial may still be running.
func aimAt(c *Client, node coterie.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.target = node
}

func mustDial(t *testing.T, cfg ClientConfig) *Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	c, err := Dial(ctx, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// closedPort is an address that nobody listens at.
func closedPort(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	return "http://" + l.Addr().String()
}

func TestClientFindsTheLeader(t *testing.T) {
	r := newRig(t, Config{})
	leader, _ := serve(t, Handler(r))
	follower, asked := serve(t, Handler(scripted{fmt.Errorf("wrapped: %w", &coterie.NotLeaderError{Leader: "c"})}))
	c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": closedPort(t), "b": follower, "c": leader + "/"}})
	requireStaysWithTheLeader(t, c, func() uint64 { return uint64(asked.Load()) })
	require.NoError(t, r.Do(t.Context(), func(time.Time, *solo) {}))
}

// requireStaysWithTheLeader uses and closes a client of a follower, which counts who asks it, and of the leader a.
func requireStaysWithTheLeader(t *testing.T, c *Client, asked func() uint64) {
	t.Helper()
	c.background.Wait() // the census
	aimAt(c, "b")
	result, err := c.Propose(t.Context(), []byte("3"))
	require.NoError(t, err)
	assert.Equal(t, "3", string(result))
	result, err = c.Read(t.Context(), nil)
	require.NoError(t, err)
	assert.Equal(t, "3", string(result))
	assert.Equal(t, uint64(2), asked(), "Dial and the first call ask it; then the client stays with the leader")
	assert.Equal(t, coterie.NodeID("a"), c.Status().ID, "what the leader calls itself")
	_, err = c.Read(t.Context(), []byte("?"))
	assert.ErrorContains(t, err, `query "?"`)

	require.NoError(t, c.Close())
	require.NoError(t, c.Close())
	_, err = c.Propose(t.Context(), []byte("1"))
	assert.ErrorIs(t, err, coterie.ErrClosed)
}

// Answers that are lost do not make commands apply twice (vesoft-inc/nebula#3109, cockroachdb/cockroach#111564).
func TestClientIsExactlyOnceWhenAnswersAreLost(t *testing.T) {
	r := newRig(t, Config{})
	var calls atomic.Int64
	h := Handler(r)
	addr, asked := serve(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if calls.Add(1)%3 == 0 {
			h.ServeHTTP(httptest.NewRecorder(), req)
			conn, _, err := w.(http.Hijacker).Hijack()
			if err == nil {
				_ = conn.Close()
			}
			return
		}
		h.ServeHTTP(w, req)
	}))
	c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": addr}})
	applied := requireExactlyOnce(t, c)
	assert.Greater(t, asked.Load(), int64(applied))
}

// requireExactlyOnce has many callers propose, and returns how many commands were applied.
func requireExactlyOnce(t *testing.T, c *Client) int {
	t.Helper()
	const callers, each = 8, 10
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for range each {
				_, err := c.Propose(t.Context(), []byte("1"))
				assert.NoError(t, err)
			}
		})
	}
	wg.Wait()
	result, err := c.Read(t.Context(), nil)
	require.NoError(t, err)
	assert.Equal(t, strconv.Itoa(callers*each), string(result))
	return callers * each
}

// Callers that come at once share one session: each that is opened may push another client's out of the replicas' table.
func TestClientOpensOneSession(t *testing.T) {
	r := newRig(t, Config{})
	addr, _ := serve(t, Handler(r))
	c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": addr}})
	var wg sync.WaitGroup
	for range 200 {
		wg.Go(func() {
			_, err := c.Propose(t.Context(), []byte("1"))
			assert.NoError(t, err)
		})
	}
	wg.Wait()
	opened := 0
	r.mustDo(t, func(s *solo) {
		for _, e := range s.entries {
			if kind(e.Command[0]) == kindOpen {
				opened++
			}
		}
	})
	assert.Equal(t, 1, opened)
}

func TestClientLeavesAHangingReplica(t *testing.T) {
	r := newRig(t, Config{})
	leader, _ := serve(t, Handler(r))
	release := make(chan struct{}) // a process that is stopped, or a disk that hangs
	hanging, _ := serve(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release }))
	defer close(release)
	c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": hanging, "b": leader}, TryTimeout: 100 * time.Millisecond})
	result, err := c.Propose(t.Context(), []byte("3"))
	require.NoError(t, err)
	assert.Equal(t, "3", string(result))
}

func TestClientErrorsKeepTheirMeaning(t *testing.T) {
	for _, f := range faults {
		if f.name == "closed" {
			continue // a closed replica is one that another may stand in for
		}
		addr, _ := serve(t, Handler(scripted{fmt.Errorf("wrapped: %w", f.err)}))
		c := &Client{cfg: ClientConfig{Addrs: map[coterie.NodeID]string{"a": addr}, TryTimeout: time.Second}, http: http.DefaultClient, nodes: []coterie.NodeID{"a"}, target: "a"}
		_, err := c.ProposeAs(t.Context(), Tag{1, 1, 1}, []byte("1"))
		assert.ErrorIs(t, err, f.err)
	}
}

func TestClientErrorKeepsTheCauseOfAMissingLeader(t *testing.T) {
	cause := &greeting.TooOldError{Peer: "b", Release: "6"}
	replica := scripted{fmt.Errorf("%w; %w", new(coterie.NotLeaderError), cause)}
	url, _ := serve(t, Handler(replica))
	address, _ := serveRPC(t, replica, rpc.ServerConfig{}, nil)
	for _, at := range []string{url, address} {
		_, err := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": at}}).OpenSession(t.Context())
		require.ErrorIs(t, err, coterie.ErrNotLeader, at)
		require.ErrorContains(t, err, cause.Error(), at)
	}
}

func TestDialWithoutACluster(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := Dial(ctx, ClientConfig{Addrs: map[coterie.NodeID]string{"a": closedPort(t)}})
	assert.ErrorIs(t, err, context.DeadlineExceeded)
	_, err = Dial(ctx, ClientConfig{})
	assert.ErrorContains(t, err, "Addrs is required")
	_, err = Dial(ctx, ClientConfig{Addrs: map[coterie.NodeID]string{"a": "x"}, TryTimeout: -1})
	assert.ErrorContains(t, err, "TryTimeout")
}

func TestHandlerRejectsBadRequests(t *testing.T) {
	r := newRig(t, Config{})
	addr, _ := serve(t, Handler(r))
	request := func(method, path, body string, header ...string) (int, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), method, addr+path, strings.NewReader(body))
		require.NoError(t, err)
		for i := 0; i+1 < len(header); i += 2 {
			req.Header.Set(header[i], header[i+1])
		}
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		return resp.StatusCode, resp.Header.Get(headerError)
	}
	for _, c := range []struct {
		method, path, body string
		header             []string
		status             int
		fault              string
	}{
		{"GET", "/propose", "", nil, http.StatusMethodNotAllowed, ""},
		{"POST", "/nothing", "", nil, http.StatusNotFound, ""},
		{"POST", "/propose", "1", []string{headerSession, "x"}, http.StatusBadRequest, ""},
		{"POST", "/propose", "1", []string{headerSession, "1"}, http.StatusBadRequest, ""},
		{"POST", "/propose", "1", []string{headerSession, "1", headerSeq, "1", headerLow, "2"}, http.StatusBadRequest, ""},
		{"POST", "/propose", "1", []string{headerSession, "1", headerSeq, "1", headerLow, "0"}, http.StatusBadRequest, ""},
		{"POST", "/propose", "1", []string{headerSession, "99", headerSeq, "1", headerLow, "1"}, http.StatusGone, "session-expired"},
		{"POST", "/propose", strings.Repeat("x", maxRequest+1), nil, http.StatusRequestEntityTooLarge, "too-large"},
		{"DELETE", "/session/x", "", nil, http.StatusBadRequest, ""},
		{"DELETE", "/session/99", "", nil, http.StatusOK, ""},
		{"POST", "/read", "?", nil, http.StatusUnprocessableEntity, "other"},
		{"POST", "/propose", "1", nil, http.StatusOK, ""},
		{"GET", "/status", "", nil, http.StatusOK, ""},
	} {
		status, fault := request(c.method, c.path, c.body, c.header...)
		assert.Equal(t, c.status, status, "%s %s", c.method, c.path)
		assert.Equal(t, c.fault, fault, "%s %s", c.method, c.path)
	}
	assert.Equal(t, 2, r.mustPropose(t, 1), "a rejected request changed the state")
}

func TestARejectionAfterALostResponseDoesNotSayNotRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		responses := []error{coterie.ErrUnknownOutcome, rpc.ErrUnauthenticated, rpc.ErrUnauthenticated}
		c := dialHosts(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/session" {
				respond(w, nil, responses[0])
				responses = responses[1:]
			}
		})
		c.cfg.Token = func(ctx context.Context) (string, error) { time.Sleep(c.cfg.TryTimeout + 1); return "slow", ctx.Err() }
		for _, notRun := range []bool{false, true} {
			_, err := c.Propose(t.Context(), nil)
			rejection, _ := errors.AsType[*rpc.Error](err)
			require.Equal(t, []bool{notRun, !notRun}, []bool{rejection.NotRun, errors.Is(err, coterie.ErrUnknownOutcome)})
		}
		c.cfg.Token = func(ctx context.Context) (string, error) {
			c.cfg.Token = func(context.Context) (string, error) { return "", errors.New("the issuer is down") }
			<-ctx.Done()
			return "", ctx.Err()
		}
		_, err := c.Read(t.Context(), nil)
		require.ErrorIs(t, err, rpc.ErrUnauthenticated)
		require.ErrorContains(t, err, "the issuer is down", "a hung Token is asked again")
	})
}

// ending is a Replica that can end a session from a certain time on.
type ending struct {
	scripted
	from  time.Time
	ended atomic.Bool
}

func (e *ending) EndSession(ctx context.Context, _ uint64) error {
	if ctx.Err() != nil || time.Now().Before(e.from) {
		return coterie.ErrNoQuorum
	}
	e.ended.Store(true)
	return nil
}

func TestASessionEndsAfterTheDeadlineOfClose(t *testing.T) {
	for _, timeout := range []time.Duration{0, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			r := &ending{from: began.Add(2 * time.Second)}
			p := NewProposer(r)
			_, err := p.Propose(t.Context(), nil)
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			require.ErrorIs(t, p.Close(ctx), context.DeadlineExceeded)
			require.Equal(t, timeout, time.Since(began))
			require.NoError(t, p.Close(ctx), "no session is open")
			time.Sleep(3 * time.Second)
			require.True(t, r.ended.Load())
		})
	}
}

// A test in package synctest panics if a goroutine outlives it. Its context is done before its cleanup.
func TestCloseLeavesNoGoroutineBetweenItsTries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewProposer(&ending{from: time.Now().Add(time.Hour)})
		_, err := p.Propose(t.Context(), nil)
		require.NoError(t, err)
		t.Cleanup(func() { require.ErrorIs(t, p.Close(t.Context()), context.Canceled) })
	})
}

package consensus

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

// errOfProtocol is as a protocol declares its own.
var errOfProtocol = fmt.Errorf("raft: command %w", coterie.ErrTooLarge)

func TestErrorsOfAProtocolCrossTheNetwork(t *testing.T) {
	errOther := errors.New("raft: something else")
	replica := scripted{fmt.Errorf("consensus: %w: 7 bytes, at most 5", errOfProtocol)}
	byHTTP, _ := serve(t, Handler(replica))
	byRPC, _ := serveRPC(t, replica, rpc.ServerConfig{}, nil)
	for _, addr := range []string{byHTTP, byRPC} {
		c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": addr}})
		_, err := c.ProposeAs(t.Context(), Tag{1, 1, 1}, []byte("1"))
		require.ErrorIs(t, err, errOfProtocol, addr)
		require.ErrorIs(t, err, coterie.ErrTooLarge, addr)
		require.NotErrorIs(t, err, errOther, addr)
		require.ErrorContains(t, err, "7 bytes, at most 5", addr)

		// Over a second hop too, as a command that a follower passes on.
		second, _ := serveRPC(t, c, rpc.ServerConfig{}, nil)
		_, err = mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": second}}).ProposeAs(t.Context(), Tag{1, 1, 1}, []byte("1"))
		require.ErrorIs(t, err, errOfProtocol, addr)
	}
}

// A gateway answers for a replica that applied a command and died: the client tries again, and the next replica.
func TestGatewayErrorIsAnUnknownOutcome(t *testing.T) {
	r := newRig(t, Config{})
	var lost atomic.Int64
	gateway, _ := serve(t, http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if q.URL.Path == "/propose" {
			lost.Add(1)
			Handler(r).ServeHTTP(unsent{http.Header{}}, q)
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		Handler(r).ServeHTTP(w, q)
	}))
	good, _ := serve(t, Handler(r))
	c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": gateway, "b": good}})
	_, err := c.ProposeAs(t.Context(), Tag{}, []byte("0"))
	require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
	aimAt(c, "a")
	result, err := c.Propose(t.Context(), []byte("3"))
	require.NoError(t, err)
	assert.Equal(t, "3", string(result))
	assert.Equal(t, int64(2), lost.Load())
	assert.Equal(t, 3, r.mustPropose(t, 0), "applied twice")
}

type unsent struct{ header http.Header }

func (d unsent) Header() http.Header       { return d.header }
func (unsent) Write(b []byte) (int, error) { return len(b), nil }
func (unsent) WriteHeader(int)             {}

func TestResponsesThatNoReplicaGave(t *testing.T) {
	r := newRig(t, Config{})
	var response atomic.Pointer[http.HandlerFunc]
	addr, _ := serve(t, http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if h := response.Load(); h != nil && q.URL.Path != "/login" {
			(*h)(w, q)
			return
		}
		if q.URL.Path == "/login" {
			_, _ = w.Write([]byte("<html>please log in</html>"))
			return
		}
		Handler(r).ServeHTTP(w, q)
	}))
	c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": addr}})
	_, err := c.Propose(t.Context(), []byte("1"))
	require.NoError(t, err)
	for _, status := range []int{http.StatusFound, http.StatusSeeOther, http.StatusTemporaryRedirect, http.StatusUnauthorized} {
		h := http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			if status == http.StatusUnauthorized {
				http.Error(w, "who are you?", status)
				return
			}
			http.Redirect(w, q, "/login", status)
		})
		response.Store(&h)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		_, err := c.Propose(ctx, []byte("1"))
		require.Error(t, err, status)
		_, err = c.Read(ctx, nil)
		require.Error(t, err, status)
		require.NoError(t, ctx.Err(), "it is no use to try again")
		cancel()
	}
	for status, want := range map[int]error{
		http.StatusTooManyRequests: coterie.ErrOverloaded, http.StatusRequestEntityTooLarge: coterie.ErrTooLarge,
		http.StatusServiceUnavailable: coterie.ErrUnknownOutcome,
	} {
		h := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "from a gateway", status) })
		response.Store(&h)
		_, err := c.ProposeAs(t.Context(), Tag{}, []byte("1"))
		require.ErrorIs(t, err, want)
	}
	response.Store(nil)
	assert.Equal(t, 1, r.mustPropose(t, 0))
}

// verbose is a replica whose results have 2,000 bytes.
type verbose struct{ Replica }

func (v verbose) ProposeAs(ctx context.Context, tag Tag, command []byte) ([]byte, error) {
	_, err := v.Replica.ProposeAs(ctx, tag, command)
	return make([]byte, 2000), err
}

func (verbose) Read(context.Context, []byte) ([]byte, error) { return make([]byte, 2000), nil }

func requireResultTooLarge(t *testing.T, r Replica) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	s, err := NewSession(ctx, r)
	require.NoError(t, err)
	_, err = s.Propose(ctx, []byte("1"))
	require.ErrorIs(t, err, ErrResultTooLarge)
	require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
	require.NotErrorIs(t, err, coterie.ErrTooLarge, "which says that nothing was done")
	require.NoError(t, ctx.Err(), "no further try fares better")
}

func TestResultOverTheLimitOfAServer(t *testing.T) {
	r := newRig(t, Config{})
	addr, _ := serveRPC(t, verbose{r}, rpc.ServerConfig{MaxMessage: 1000}, nil)
	c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": addr}})
	requireResultTooLarge(t, c)
	_, err := c.Read(t.Context(), nil)
	assert.ErrorIs(t, err, coterie.ErrTooLarge)
	assert.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
	_, err = c.Propose(t.Context(), make([]byte, 2000))
	assert.ErrorIs(t, err, coterie.ErrTooLarge)
	assert.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
	assert.Equal(t, 2, r.mustPropose(t, 1))
}

// narrow is a transport for payloads of up to 1,000 bytes.
type narrow struct{ coterie.Transport }

func (n narrow) Send(to coterie.NodeID, payload []byte) error {
	if len(payload) > 1000 {
		return transport.ErrTooLarge
	}
	return n.Transport.Send(to, payload)
}

func TestForwardedResultOverTheLimitOfTheTransport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		link := net.Join("b")
		defer link.Close()
		replica := verbose{newRig(t, Config{})}
		leader := newForwarder(new(driver).newForwardLink(narrow{link}), func(s *rpc.Server) { Serve(s, replica) }, nil)
		defer leader.close()
		a, _ := startBeside(t, &solo{id: "a"}, net.Join("a"))
		follows(t, a, "b")
		requireResultTooLarge(t, a)
	})
}

func TestPlainProposeIsForwardedOnlyOnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, leader, _ := startPair(t, &solo{id: "b"})
		_, err := a.Propose(t.Context(), []byte("1"))
		require.ErrorIs(t, err, coterie.ErrNotLeader)
		result, err := a.Propose(callopt.Forward(t.Context()), []byte("2"))
		require.NoError(t, err)
		assert.Equal(t, "2", string(result))
		leader.intake.reject(errStopped)
		_, err = a.Propose(callopt.Forward(t.Context()), []byte("2"))
		require.ErrorIs(t, err, coterie.ErrNotLeader, "the caller may try again")
		require.NotErrorIs(t, err, coterie.ErrClosed)
	})
}

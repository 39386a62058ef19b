package consensus

import (
	"context"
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
		leader := newForwarder(narrow{link}, verbose{newRig(t, Config{})})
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
		leader.intake.refuse(errStopped)
		_, err = a.Propose(callopt.Forward(t.Context()), []byte("2"))
		require.ErrorIs(t, err, coterie.ErrNotLeader, "the caller may try again")
		require.NotErrorIs(t, err, coterie.ErrClosed)
	})
}

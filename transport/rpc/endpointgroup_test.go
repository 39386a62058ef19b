package rpc

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// groupEndpoint returns an Endpoint whose server has the method "echo".
func groupEndpoint(t *testing.T, link coterie.Transport, cfg ServerConfig) *Endpoint {
	cfg.Log = slog.New(slog.DiscardHandler)
	s := newTestServer(t, cfg)
	Handle(s, "echo", func(_ context.Context, text string) (string, error) { return text, nil })
	e := NewEndpoint(link, s)
	t.Cleanup(func() {
		require.NoError(t, e.Close())
		require.NoError(t, link.Close())
	})
	return e
}

func callEcho(t *testing.T, from *Endpoint, to coterie.NodeID, semantics Semantics) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := newTestClient(t, ClientConfig{Endpoint: from, Peer: to, Options: Options{Semantics: semantics}})
	_, err := Call[string, string](ctx, c, "echo", "hello")
	return err
}

func TestCallsBetweenNamedAndUnnamedEndpointsNameTheRemedy(t *testing.T) {
	for _, semantics := range []Semantics{Maybe, AtLeastOnce, AtMostOnce} {
		synctest.Test(t, func(t *testing.T) {
			network := transport.NewNetwork(transport.NetworkConfig{})
			named := groupEndpoint(t, network.Join("named"), ServerConfig{Group: "shop"})
			unnamed := groupEndpoint(t, network.Join("unnamed"), ServerConfig{})

			err := callEcho(t, unnamed, "named", semantics)
			require.ErrorIs(t, err, ErrForbidden, semantics)
			require.ErrorContains(t, err, "a Server with the same Group", semantics)

			err = callEcho(t, named, "unnamed", semantics)
			require.ErrorContains(t, err, "lacks this node's ServerConfig.Group", semantics)
			require.NotErrorIs(t, err, coterie.ErrUnknownOutcome, semantics)
		})
	}
}

func TestCallSurvivesALostCheckOfTheName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		a := groupEndpoint(t, network.Join("a"), ServerConfig{Group: "shop"})
		link := network.Join("b")
		link.Receive(func(coterie.NodeID, []byte) {})
		done := make(chan error)
		go func() { done <- callEcho(t, a, "b", Maybe) }()
		synctest.Wait()
		groupEndpoint(t, link, ServerConfig{Group: "shop"})
		require.NoError(t, <-done)
	})
}

func TestJournalGetsItsNameOnlyByTheOptOut(t *testing.T) {
	journal := &memory{}
	s, err := NewServer(ServerConfig{ID: "a", Journal: journal})
	require.NoError(t, err)
	_, err = s.table.open(true)
	require.NoError(t, err)
	require.NoError(t, s.Close())

	_, err = NewServer(ServerConfig{ID: "a", Journal: journal, Group: "shop"})
	require.ErrorContains(t, err, "start once with UnsafeAcceptUnnamed")
	for _, cfg := range []ServerConfig{{Group: "shop", UnsafeAcceptUnnamed: true}, {}, {Group: "shop"}} {
		cfg.ID = "a"
		cfg.Journal = journal
		s, err = NewServer(cfg)
		require.NoError(t, err)
		require.Len(t, s.table.sessions, 1)
		require.NoError(t, s.Close())
	}
}

package ledgertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/ledger"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// Node is the Node of the tested protocol.
type Node interface {
	consensus.Replica
	NewSession(context.Context) (*consensus.Session, error)
	Metrics(context.Context) (ledger.Metrics, error)
	Request(context.Context, []byte) ([]byte, error)
	Snapshot(context.Context) error
}

// API holds the functions of a protocol's package.
type API[N Node] struct {
	Start func(ledger.Config) (N, error)
	Serve func(N, ...consensus.HandlerOption) http.Handler
	Dial  func(context.Context, signed.ClientConfig) (*signed.Client, error)
}

// Test uses real Nodes with real signatures. It must run within synctest.Test.
func (api API[N]) Test(t *testing.T) {
	_, err := api.Start(ledger.Config{Timeout: -1, MaxBatchBytes: 1 << 30})
	for _, field := range []string{"Voters", "Key", "StateMachine", "Dir", "Timeout", "MaxBatchBytes"} {
		require.ErrorContains(t, err, "Config."+field)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*Timeout)
	defer cancel()
	network, nodes := transport.NewNetwork(transport.NetworkConfig{Direct: true}), map[coterie.NodeID]N{}
	for _, cfg := range Configs(4) {
		cfg.Transport, cfg.Journal, cfg.Snapshots = network.Join(cfg.ID), new(host.MemoryJournal), new(host.MemorySnapshots)
		cfg.StateMachine, cfg.MaxCommandBytes, cfg.MaxBatchBytes = new(swarmtest.Sum), 100, 1
		node, err := api.Start(cfg)
		require.NoError(t, err)
		nodes[cfg.ID] = node
		t.Cleanup(func() { require.NoError(t, errors.Join(node.Close(), cfg.Transport.Close())) })
	}
	result := func(b []byte, err error) string {
		require.NoError(t, err)
		return string(b)
	}
	longest := fmt.Appendf(nil, "%100d", 1)
	require.Equal(t, "1", result(nodes["a"].Propose(ctx, longest)))
	_, err = nodes["a"].Propose(ctx, append(longest, ' '))
	require.ErrorIs(t, err, coterie.ErrTooLarge)
	require.ErrorIs(t, nodes["a"].Snapshot(ctx), errors.ErrUnsupported)

	require.NoError(t, nodes["a"].Close())
	session, err := nodes["c"].NewSession(ctx)
	require.NoError(t, err)
	require.Equal(t, "2", result(session.Propose(ctx, longest)))

	ask := func(ctx context.Context, to coterie.NodeID, request []byte) ([]byte, error) {
		if to == "a" {
			return []byte("\x00a million"), nil
		}
		if to == "b" {
			return nodes[to].Request(ctx, request)
		}
		w := httptest.NewRecorder()
		api.Serve(nodes[to]).ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/request", bytes.NewReader(request)))
		return w.Body.Bytes(), ctx.Err()
	}
	client, err := api.Dial(ctx, signed.ClientConfig{Nodes: slices.Collect(maps.Keys(nodes)), Ask: ask})
	require.NoError(t, err)
	require.Equal(t, "3", result(client.Propose(ctx, longest)))
	_, err = client.Propose(ctx, append(longest, ' '))
	require.ErrorIs(t, err, coterie.ErrTooLarge)
	require.NoError(t, ctx.Err())
	require.NoError(t, client.Close())
	require.Equal(t, "3", result(nodes["d"].Read(ctx, nil)))

	for _, to := range []coterie.NodeID{"b", "c"} { // by Request and by Serve
		same := func(ctx context.Context, _ coterie.NodeID, request []byte) ([]byte, error) {
			return ask(ctx, to, request)
		}
		_, err = api.Dial(ctx, signed.ClientConfig{Nodes: []coterie.NodeID{"one", "the same"}, Ask: same})
		require.ErrorContains(t, err, "leads to 1 of 4 replicas")
	}

	stranger := network.Join("stranger")
	require.NoError(t, stranger.Send("d", []byte{1, 1}))
	synctest.Wait()
	metrics, err := nodes["d"].Metrics(ctx)
	require.NoError(t, errors.Join(err, stranger.Close()))
	require.EqualValues(t, 1, metrics.Refused)

	require.NoError(t, nodes["b"].Close())
	queueGrows(t, nodes["d"])
}

// queueGrows takes a replica with an empty queue and without a quorum.
func queueGrows(t *testing.T, node Node) {
	const pause = Timeout / 7 // no Tick comes at its end
	for i := range 7 {
		m, err := node.Metrics(t.Context())
		require.NoError(t, err)
		require.Equal(t, i, m.Depth)
		require.Equal(t, i == 0, m.PendingBytes == 0)
		require.Equal(t, time.Duration(i)*pause, m.OldestAge)

		ctx, cancel := context.WithTimeout(t.Context(), pause)
		_, err = node.Propose(ctx, []byte("1"))
		cancel()
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
	}
}

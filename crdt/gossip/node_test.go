package gossip_test

import (
	"context"
	"encoding"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// A node that restarts has its state from its journal, and what it missed from its peer.
func TestNodeRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		joined := map[coterie.NodeID]coterie.Transport{"a": network.Join("a"), "b": network.Join("b")}
		journals := map[coterie.NodeID]*host.MemoryJournal{"a": {}, "b": {}}
		start := func(id, peer coterie.NodeID) (*gossip.Node, *crdt.ORSet[string]) {
			set := &crdt.ORSet[string]{}
			n, err := gossip.Start(gossip.Config{
				ID: id, Peers: []coterie.NodeID{peer}, State: gossip.State(set), Transport: joined[id], Journal: journals[id],
			})
			require.NoError(t, err)
			return n, set
		}
		add := func(n *gossip.Node, set *crdt.ORSet[string], id coterie.NodeID, e string) {
			require.NoError(t, n.Update(t.Context(), func() (encoding.BinaryMarshaler, error) { return set.Add(id, e), nil }))
		}
		a, one := start("a", "b")
		b, two := start("b", "a")
		add(a, one, "a", "before")
		time.Sleep(time.Second)
		require.NoError(t, b.View(t.Context(), func() { require.True(t, two.Contains("before")) }))
		require.NoError(t, b.Close())
		add(a, one, "a", "meanwhile")
		time.Sleep(time.Second)

		b, two = start("b", "a")
		require.NoError(t, b.View(t.Context(), func() { require.True(t, two.Contains("before"), "from the journal") }))
		time.Sleep(5 * time.Second)
		require.NoError(t, b.View(t.Context(), func() { require.True(t, two.Contains("meanwhile")) }))
		m, err := a.Metrics(t.Context())
		require.NoError(t, err)
		require.Zero(t, m.Unacked)
		require.NoError(t, a.Close())
		require.NoError(t, b.Close())
		require.ErrorIs(t, b.View(t.Context(), func() {}), coterie.ErrClosed)
	})
}

// A change that fails sends nothing, and a node that was evicted takes none.
func TestNodeRejectsUpdates(t *testing.T) {
	var set crdt.GSet[string]
	n, err := gossip.Start(gossip.Config{
		ID: "a", State: gossip.State(&set), Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a"),
		Journal: new(host.MemoryJournal),
	})
	require.NoError(t, err)
	defer n.Close()
	failure := errors.New("no")
	ctx := context.Background()
	require.ErrorIs(t, n.Update(ctx, func() (encoding.BinaryMarshaler, error) { return nil, failure }), failure)
	require.NoError(t, n.Update(ctx, func() (encoding.BinaryMarshaler, error) { return nil, nil }))
	m, err := n.Metrics(ctx)
	require.NoError(t, err)
	require.Zero(t, m.Updates)
	require.NoError(t, n.Evict(ctx, "a"))
	err = n.Update(ctx, func() (encoding.BinaryMarshaler, error) {
		t.Error("the change was made")
		return nil, nil
	})
	require.ErrorIs(t, err, gossip.ErrEvicted)
}

func TestStartNamesWhatIsWrong(t *testing.T) {
	var set crdt.GSet[string]
	joined := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	good := gossip.Config{ID: "a", State: gossip.State(&set), Transport: joined, Journal: new(host.MemoryJournal)}
	for field, spoil := range map[string]func(*gossip.Config){
		"Config.ID":        func(c *gossip.Config) { c.ID = "" },
		"Config.State":     func(c *gossip.Config) { c.State = nil },
		"Config.Transport": func(c *gossip.Config) { c.Transport = nil },
		"belongs to \"a\"": func(c *gossip.Config) { c.ID = "b" },
		"Config.Journal":   func(c *gossip.Config) { c.Journal = nil },
	} {
		cfg := good
		spoil(&cfg)
		_, err := gossip.Start(cfg)
		require.ErrorContains(t, err, field)
	}
	_, err := gossip.Start(gossip.Config{})
	for _, field := range []string{"ID", "State", "Transport", "Journal"} {
		require.ErrorContains(t, err, "Config."+field, "one error names all faults")
	}
}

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
	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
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

func startAlone(t *testing.T, state gossip.Replicated) *gossip.Node {
	t.Helper()
	n, err := gossip.Start(gossip.Config{
		ID: "a", State: state, Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a"), Journal: new(host.MemoryJournal),
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Close() })
	return n
}

func TestNodeOutlivesAPanicInUpdateOrView(t *testing.T) {
	var set crdt.ORSet[string]
	var doc text.Text
	for _, c := range []struct {
		state gossip.Replicated
		add   func(string) (encoding.BinaryMarshaler, error)
		show  func() string
		want  string
	}{
		{
			gossip.State(&set), func(s string) (encoding.BinaryMarshaler, error) { return set.Add("a", s), nil },
			func() string { return set.String() }, `["1","3"]`,
		},
		{&doc, func(s string) (encoding.BinaryMarshaler, error) { return doc.Insert("a", doc.Len(), s) }, doc.String, "13"},
	} {
		n, ctx := startAlone(t, c.state), t.Context()
		require.NoError(t, n.Update(ctx, func() (encoding.BinaryMarshaler, error) { return c.add("1") }))
		inUpdate := n.Update(ctx, func() (encoding.BinaryMarshaler, error) {
			_, _ = c.add("2")
			panic(habittest.ErrPanic)
		})
		inView := n.View(ctx, func() { panic(habittest.ErrPanic) })
		for _, err := range []error{inUpdate, inView} {
			require.NotErrorIs(t, err, coterie.ErrClosed)
			require.ErrorContains(t, err, habittest.ErrPanic.Error())
			require.ErrorContains(t, err, "node_test.go", "the stack")
		}
		require.NoError(t, n.Update(ctx, func() (encoding.BinaryMarshaler, error) { return c.add("3") }))
		var got string
		require.NoError(t, n.View(ctx, func() { got = c.show() }))
		require.Equal(t, c.want, got)
	}
}

// The node cannot undo half a change of a State without UnmarshalBinary, and must not send it to the peers.
func TestPanicInUpdateStopsANodeThatCannotUndo(t *testing.T) {
	n := startAlone(t, struct{ gossip.Replicated }{gossip.State(new(crdt.ORSet[string]))})
	err := n.Update(t.Context(), func() (encoding.BinaryMarshaler, error) { panic(habittest.ErrPanic) })
	require.ErrorIs(t, err, coterie.ErrClosed)
	panicked, ok := errors.AsType[*host.PanicError](n.Err())
	require.True(t, ok)
	require.Equal(t, habittest.ErrPanic, panicked.Value)
	require.Contains(t, panicked.Stack, "node_test.go")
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

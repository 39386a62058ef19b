package gossip_test

import (
	"encoding"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/transport/host"
)

func TestJournalGetsItsNameOnlyByTheOptOut(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		cfg := gossip.Config{ID: "a", Journal: new(host.MemoryJournal), CompactBytes: 1}
		a := g.counterWith(cfg)
		a.inc(7)
		require.NoError(t, a.Close())

		cfg.Group = "shop"
		for range 2 { // a rejected start must not write the name
			rejected := cfg
			rejected.State = gossip.State(new(crdt.GCounter))
			rejected.Transport = g.links["a"]
			_, err := gossip.Start(rejected)
			require.ErrorContains(t, err, "start once with UnsafeAcceptUnnamed")
		}
		for i, acceptUnnamed := range []bool{true, false, false} {
			cfg.UnsafeAcceptUnnamed = acceptUnnamed
			a = g.counterWith(cfg)
			require.Equal(t, 7+i, a.value())
			a.inc(1)
			require.NoError(t, a.Close())
		}
	})
}

// Only the parts of a large message have the name.
func TestNamedGroupTransfersALargeMessage(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		var x, y crdt.ORSet[string]
		large := strings.Repeat("x", 20*g.limit)
		a := g.start(gossip.Config{ID: "a", Group: "shop", Peers: []id{"b"}, State: gossip.State(&x), Journal: new(host.MemoryJournal)})
		update(t, a, func() (encoding.BinaryMarshaler, error) { return x.Add("a", large), nil })
		b := g.start(gossip.Config{ID: "b", Group: "shop", Peers: []id{"a"}, State: gossip.State(&y), Journal: new(host.MemoryJournal)})
		require.NoError(t, b.CatchUp(minute(t)))
		require.NoError(t, b.Close())
		require.True(t, y.Contains(large))
	})
}

// The peers show their names while they start, so no change waits for a timer.
func TestNameDelaysNoChange(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		g.delay = time.Millisecond
		configs := []gossip.Config{
			{ID: "a", Group: "shop", Peers: []id{"b"}, Journal: new(host.MemoryJournal)},
			{ID: "b", Group: "shop", Peers: []id{"a"}, Journal: new(host.MemoryJournal)},
		}
		nodes := []*counter{g.counterWith(configs[0]), g.counterWith(configs[1])}
		for round := range 4 {
			i := round % 2
			nodes[0].inc(1)
			nodes[1].inc(1)
			time.Sleep(5 * g.delay)
			synctest.Wait()
			require.Equal(t, 2*(round+1), nodes[0].value())
			require.Equal(t, 2*(round+1), nodes[1].value())
			require.NoError(t, nodes[i].Close())
			nodes[i] = g.counterWith(configs[i])
		}
	})
}

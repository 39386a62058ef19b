package gossip_test

import (
	"encoding"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
)

func TestCatchUpFollowsAStateThatMovesToAnotherPeer(t *testing.T) {
	for _, returnsEmpty := range []bool{false, true} {
		withPods(t, func(t *testing.T, g *pods) {
			g.delay = time.Millisecond
			old, b, c := g.counter("old", "b"), g.counter("b", "old", "c"), g.counter("c", "old", "b")
			require.ErrorContains(t, c.CatchUp(within(t, 5*time.Second)), `["old"]`)
			old.inc(7)
			require.NoError(t, old.Drain(minute(t)))
			require.NoError(t, old.Close())
			require.Equal(t, 7, b.value())
			if returnsEmpty {
				g.counter("old", "c")
			} else {
				require.NoError(t, c.SetPeers("b"))
			}
			require.NoError(t, c.CatchUp(minute(t)))
			require.Equal(t, 7, c.value())
		})
	}
}

// The digests are larger than a datagram, so they compete with the state for the transfer.
func TestCatchUpAndDrainUnderConstantWrites(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		g.delay = 5 * time.Millisecond
		var x, y crdt.ORSet[int]
		for i := range 300 {
			x.Add(pastWriter(i), i)
		}
		a := g.start(gossip.Config{ID: "a", State: gossip.State(&x), Dynamic: true})
		var writer sync.WaitGroup
		writer.Go(func() {
			add := func() (encoding.BinaryMarshaler, error) { return x.Add(a.Writer(), x.Len()), nil }
			for a.Update(t.Context(), add) == nil {
				time.Sleep(5 * time.Millisecond)
			}
		})
		time.Sleep(time.Second)
		b := g.start(gossip.Config{ID: "b", Peers: []id{"a"}, State: gossip.State(&y), Dynamic: true})
		assert.NoError(t, a.SetPeers("b"))
		assert.NoError(t, b.CatchUp(within(t, 10*time.Second)))
		time.Sleep(2 * time.Second)
		assert.NoError(t, a.Drain(minute(t)))
		writer.Wait()
		require.NoError(t, b.Close())
		require.Equal(t, x.Len(), y.Len())
		require.Less(t, int(g.bytes.Load()), 600_000)
	})
}

package gossip_test

import (
	"encoding"
	"fmt"
	"math"
	"strings"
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
		a := g.start(gossip.Config{ID: "a", State: gossip.State(&x), Group: "test", Dynamic: true})
		var writer sync.WaitGroup
		writer.Go(func() {
			add := func() (encoding.BinaryMarshaler, error) { return x.Add(a.Writer(), x.Len()), nil }
			for a.Update(t.Context(), add) == nil {
				time.Sleep(5 * time.Millisecond)
			}
		})
		time.Sleep(time.Second)
		b := g.start(gossip.Config{ID: "b", Peers: []id{"a"}, State: gossip.State(&y), Group: "test", Dynamic: true})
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

func TestWaveOfPodsFetchesTheStateOnceEach(t *testing.T) {
	const old, wave = 6, 5
	var full crdt.ORSet[string]
	full.Add("first", strings.Repeat("x", 200_000))
	for _, noticed := range []time.Duration{0, 3 * time.Millisecond, 5 * time.Second} { // when the old pods learn of the wave
		withPods(t, func(t *testing.T, g *pods) {
			g.delay = time.Millisecond
			g.limit = math.MaxInt
			var names []id
			for i := range wave + old {
				names = append(names, id(fmt.Sprint("pod-", i)))
			}
			var starts sync.WaitGroup
			for _, name := range names[wave:] {
				node := g.start(gossip.Config{ID: name, State: gossip.State(new(full.Clone())), Group: "test", Dynamic: true})
				require.NoError(t, node.SetPeers(names[wave:]...))
				time.AfterFunc(5*time.Second+noticed, func() { assert.NoError(t, node.SetPeers(names...)) })
				// A pod that is still catching up is no source for the wave.
				starts.Go(func() { assert.NoError(t, node.CatchUp(within(t, 4*time.Second))) })
			}
			time.Sleep(5 * time.Second)
			for _, name := range names[:wave] {
				var set crdt.ORSet[string]
				node := g.start(gossip.Config{ID: name, State: gossip.State(&set), Group: "test", Dynamic: true})
				require.NoError(t, node.SetPeers(names...))
				starts.Go(func() {
					assert.NoError(t, node.CatchUp(within(t, noticed+2*time.Second)))
					assert.NoError(t, node.View(t.Context(), func() { assert.Equal(t, 1, set.Len()) }))
				})
			}
			starts.Wait()
			time.Sleep(5 * time.Second)
			require.Less(t, float64(g.bytes.Load())/wave/200_000, 2.0, "copies for each pod, noticed after %v", noticed)
		})
	}
}

func TestCatchUpDoesNotWaitForARemovedSource(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		g.delay = 10 * time.Millisecond
		a, b, fresh := g.counter("a", "b"), g.counter("b", "a"), g.counter("fresh", "a", "b")
		b.inc(7)
		time.Sleep(5 * time.Second)
		require.NoError(t, a.SetPeers("b", "fresh"))
		time.Sleep(15 * time.Millisecond) // a has become the source, and has not responded
		require.NoError(t, a.Close())
		require.NoError(t, fresh.SetPeers("b"))
		require.NoError(t, b.SetPeers("fresh"))
		require.NoError(t, fresh.CatchUp(within(t, 2*time.Second)))
		require.Equal(t, 7, fresh.value())
	})
}

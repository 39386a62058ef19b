package gossip_test

import (
	"encoding"
	"fmt"
	"strings"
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

// A late node gets 400 kB as a run of deltas, as a state, or as one delta.
func TestMessagesFitTheLimitOfTheTransport(t *testing.T) {
	for _, limit := range []int{64 << 10, 1400} {
		for name, c := range map[string]struct{ elements, logBytes int }{
			"deltas": {elements: 100}, "state": {elements: 100, logBytes: 1}, "one delta": {elements: 1},
		} {
			t.Run(fmt.Sprint(name, " over ", limit), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					network := transport.NewNetwork(transport.NetworkConfig{MaxPayload: limit})
					start := func(id, peer coterie.NodeID, set *crdt.ORSet[string]) *gossip.Node {
						n, err := gossip.Start(gossip.Config{
							ID: id, Peers: []coterie.NodeID{peer}, State: gossip.State(set), LogBytes: c.logBytes,
							Transport: network.Join(id), Journal: &host.MemoryJournal{}, Seed: uint64(id[0]),
						})
						require.NoError(t, err)
						t.Cleanup(func() { _ = n.Close() })
						return n
					}
					var early, late crdt.ORSet[string]
					a := start("a", "b", &early)
					for i := range c.elements {
						element := fmt.Sprint(i, strings.Repeat("x", 400_000/c.elements))
						require.NoError(t, a.Update(t.Context(), func() (encoding.BinaryMarshaler, error) { return early.Add("a", element), nil }))
					}
					b := start("b", "a", &late)
					time.Sleep(10 * time.Second)
					arrived := 0
					require.NoError(t, b.View(t.Context(), func() { arrived = late.Len() }))
					require.Equal(t, c.elements, arrived)
					m, err := a.Metrics(t.Context())
					require.NoError(t, err)
					require.Zero(t, m.Unacked)
				})
			})
		}
	}
}

package gossip_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/replication/broadcast/gossip"
)

// One operation spreads a message of 100 bytes to all cores in the mode Lazy, with one round of gossip in virtual time.
func BenchmarkBroadcast(b *testing.B) {
	const interval = 200 * time.Millisecond
	for _, nodes := range []int{8, 64} {
		b.Run(fmt.Sprintf("nodes=%d", nodes), func(b *testing.B) {
			group := workload.NewCarrier(b, nodes, func(id coterie.NodeID, all []coterie.NodeID, seed uint64) (*gossip.Core, error) {
				return gossip.NewCore(gossip.Config{ID: id, Group: "test", Peers: all, Mode: gossip.Lazy, Seed: seed, Interval: interval})
			})
			payload, delivered := make([]byte, 100), 0
			group.Handle = func(any) { delivered++ }
			b.ReportAllocs()
			for b.Loop() {
				_, err := group.Cores[0].Broadcast(group.Now, payload)
				workload.Check(b, err)
				workload.Check(b, group.Run())
				workload.Check(b, group.Tick(interval))
			}
			if delivered != nodes*b.N {
				b.Fatalf("%d delivered of %d", delivered, nodes*b.N)
			}
		})
	}
}

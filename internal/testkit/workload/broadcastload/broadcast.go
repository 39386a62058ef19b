// Package broadcastload holds the shared benchmark work of replication/broadcast.
package broadcastload

import (
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/replication/broadcast"
)

// Broadcast sends messages of 100 bytes from each of three cores to all, 20 of each core in a batch.
func Broadcast(b *testing.B, order broadcast.Order) {
	b.Helper()
	group := workload.NewCarrier(b, 3, func(id coterie.NodeID, all []coterie.NodeID, seed uint64) (*broadcast.Core, error) {
		return broadcast.NewCore(broadcast.Config{ID: id, Peers: all, Order: order, Seed: seed})
	})
	payload, sent, delivered := make([]byte, 100), 0, 0
	group.Handle = func(event any) {
		if _, ok := event.(broadcast.Delivered); ok {
			delivered++
		}
	}
	b.ReportAllocs()
	for b.Loop() {
		_, err := group.Cores[sent%3].Broadcast(group.Now, payload)
		workload.Check(b, err)
		if sent++; sent%60 == 0 {
			workload.Check(b, group.Run())
		}
	}
	workload.Check(b, group.Run())
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "msgs/s")
	if delivered != 3*sent {
		b.Fatalf("%d delivered of %d", delivered, 3*sent)
	}
}

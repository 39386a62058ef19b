package centralized_test

import (
	"testing"

	"github.com/coterie-go/coterie/consensus/election/bully"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/hostload"
	"github.com/coterie-go/coterie/internal/testkit/workload/lockload"
	"github.com/coterie-go/coterie/lock/centralized"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// One operation is an Acquire and its Release, by a node that is not the coordinator, among three nodes in memory.
func BenchmarkAcquire(b *testing.B) {
	network, peers := hostload.GroupNetwork(), workload.GroupIDs
	var nodes []*centralized.Node
	for _, id := range peers {
		mux := transport.NewMux(network.Join(id))
		workload.Cleanup(b, mux.Close)
		elector, err := bully.Start(bully.Config{ID: id, Peers: peers, Transport: mux.Channel(1), Journal: &host.MemoryJournal{}})
		workload.Check(b, err)
		workload.Cleanup(b, elector.Close)
		node, err := centralized.Start(centralized.Config{
			ID: id, Peers: peers, Transport: mux.Channel(2), Journal: &host.MemoryJournal{}, Election: elector,
		})
		workload.Check(b, err)
		workload.Cleanup(b, node.Close)
		nodes = append(nodes, node)
	}
	locks := nodes[0]
	workload.Check(b, lockload.Lock(b.Context(), locks)) // waits for the election
	b.ReportAllocs()
	for b.Loop() {
		workload.Check(b, lockload.Lock(b.Context(), locks))
	}
}

package ring_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election/ring"
	"github.com/coterie-go/coterie/internal/testkit/workload"
)

// One operation is the creation of all cores and their first election.
func BenchmarkElect(b *testing.B) {
	for _, nodes := range []int{3, 25} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			workload.Elect(b, nodes, func(id coterie.NodeID, peers []coterie.NodeID) (*ring.Core, error) {
				return ring.NewCore(ring.Config{ID: id, Peers: peers})
			})
		})
	}
}

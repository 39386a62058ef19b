package bully_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election/bully"
	"github.com/coterie-go/coterie/internal/testkit/workload"
)

// One operation is the creation of all cores and their first election.
func BenchmarkElect(b *testing.B) {
	for _, nodes := range []int{3, 25} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			workload.Elect(b, nodes, func(id coterie.NodeID, peers []coterie.NodeID) (*bully.Core, error) {
				return bully.NewCore(bully.Config{ID: id, Peers: peers})
			})
		})
	}
}

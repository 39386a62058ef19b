package quorum_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/quorumload"
)

// One operation is a vote in which every node of a majority system says yes.
func BenchmarkTally(b *testing.B) {
	for _, nodes := range []int{3, 11} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) { quorumload.Tally(b, "majority", nodes) })
	}
}

// One operation asks nodes that answer at once, and waits for a majority.
func BenchmarkCall(b *testing.B) {
	for _, nodes := range []int{3, 11} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) { quorumload.QuorumCall(b, nodes) })
	}
}

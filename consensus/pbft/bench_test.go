package pbft_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/consensusload"
)

// One operation is the commit of 16 bytes by 4 replicas in memory.
func BenchmarkCommit(b *testing.B) {
	propose := consensusload.Proposer(b, 4, consensusload.Signed(consensusload.PBFT))
	for _, proposers := range []int{1, 64} {
		b.Run(fmt.Sprint("proposers=", proposers), func(b *testing.B) {
			workload.Run(b, proposers, func(int, int) error { return propose() })
		})
	}
}

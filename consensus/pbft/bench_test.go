package pbft_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/workload"
)

// One operation is the commit of 16 bytes by 4 replicas in memory.
func BenchmarkCommit(b *testing.B) {
	propose := workload.Proposer(b, 4, workload.Signed(workload.PBFT))
	for _, proposers := range []int{1, 64} {
		b.Run(fmt.Sprint("proposers=", proposers), func(b *testing.B) {
			workload.Run(b, proposers, func(int, int) error { return propose() })
		})
	}
}

package raft_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/consensusload"
)

// One operation is the commit of 16 bytes by 3 replicas in memory.
func BenchmarkCommit(b *testing.B) {
	propose := consensusload.Proposer(b, 3, consensusload.Raft)
	for _, proposers := range []int{1, 64} {
		b.Run(fmt.Sprint("proposers=", proposers), func(b *testing.B) {
			workload.Run(b, proposers, func(int, int) error { return propose() })
		})
	}
}

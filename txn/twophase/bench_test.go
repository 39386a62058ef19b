package twophase_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/txnload"
)

// One operation is a transaction over four participants that sync their disks.
func BenchmarkCommit(b *testing.B) {
	for _, clients := range []int{1, 16} {
		b.Run(fmt.Sprint("clients=", clients), func(b *testing.B) {
			commit := txnload.Commits(txnload.TwoPhase, txnload.Work{})(b)
			workload.Run(b, clients, func(client, _ int) error { return commit(client) })
		})
	}
}

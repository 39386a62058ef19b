package twophase_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/txnload"
)

// One operation is a transaction over four participants that sync their disks. Their resources return at once, or sleep 400 µs.
// On Linux, an idle process stretches that sleep to over 1 ms.
func BenchmarkCommit(b *testing.B) {
	run := func(name string, clients int, work txnload.Work) {
		b.Run(fmt.Sprint(name, clients), func(b *testing.B) {
			commit := txnload.Commits(txnload.TwoPhase, work)(b)
			workload.Run(b, clients, func(client, _ int) error { return commit(client) })
		})
	}
	run("clients=", 1, txnload.Work{})
	run("clients=", 16, txnload.Work{})
	run("resource=400us/clients=", 64, txnload.Work{Sleep: 400 * time.Microsecond})
}

package benchmarks

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/broadcastload"
	"github.com/coterie-go/coterie/replication/broadcast"
)

// BenchmarkBroadcast is messages of 100 bytes from each of 3 nodes to all, 20 of each node in a batch, through cores without
// network and disk. One operation is one message, encoded, sent, acknowledged, recorded and delivered on all three.
func BenchmarkBroadcast(b *testing.B) {
	orders := map[string]broadcast.Order{
		"besteffort": broadcast.BestEffort, "reliable": broadcast.Reliable, "fifo": broadcast.FIFO,
		"causal": broadcast.Causal, "total": broadcast.Total,
	}
	for _, name := range []string{"besteffort", "reliable", "fifo", "causal", "total"} {
		b.Run(fmt.Sprintf("order=%s/impl=coterie", name), func(b *testing.B) { broadcastload.Broadcast(b, orders[name]) })
	}
}

package broadcast_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/broadcastload"
	"github.com/coterie-go/coterie/replication/broadcast"
)

// One operation is a message of 100 bytes that three cores deliver, in batches of 60, without network and disk.
func BenchmarkBroadcast(b *testing.B) {
	b.Run("order=reliable", func(b *testing.B) { broadcastload.Broadcast(b, broadcast.Reliable) })
	b.Run("order=causal", func(b *testing.B) { broadcastload.Broadcast(b, broadcast.Causal) })
	b.Run("order=total", func(b *testing.B) { broadcastload.Broadcast(b, broadcast.Total) })
}

package benchmarks

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/hostload"
)

// BenchmarkHostStep measures steps of a trivial core on two hosts that answer each other over the in-memory network,
// 64 messages of 16 bytes in flight.
func BenchmarkHostStep(b *testing.B) {
	b.Run("impl=coterie", func(b *testing.B) { hostload.HostStep(b, 64) })
}

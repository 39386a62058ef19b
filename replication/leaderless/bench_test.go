package leaderless_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/groupload"
)

// One operation is a write or a read of 16 bytes on three nodes that sync their disks.
func BenchmarkGroup(b *testing.B) {
	groupload.Leaderless(b, b.TempDir()).Measure(b)
}

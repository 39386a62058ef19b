package chain_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/workload/stores"
)

// One operation is a write or a read of 16 bytes on three nodes that sync their disks.
func BenchmarkGroup(b *testing.B) {
	stores.Chain(b, b.TempDir()).Measure(b)
}

package snapshot_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/snapshotload"
)

// One operation is a message of 100 bytes from one host to the next, in memory, with no cut in progress.
func BenchmarkStep(b *testing.B) {
	b.Run("wrapped=true", func(b *testing.B) { snapshotload.Relay(b, true) })
	b.Run("wrapped=false", func(b *testing.B) { snapshotload.Relay(b, false) })
}

// One operation is a whole cut of idle cores with empty states, without network and disk.
func BenchmarkTake(b *testing.B) {
	for _, n := range []int{3, 16} {
		b.Run(fmt.Sprintf("nodes=%d", n), func(b *testing.B) { snapshotload.Cut(b, n) })
	}
}

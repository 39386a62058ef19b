package lock_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/lock"
)

// One operation is the check of a new token by a fence without a journal.
func BenchmarkFence(b *testing.B) {
	fence, err := lock.NewFence(lock.FenceConfig{})
	workload.Check(b, err)
	b.ReportAllocs()
	for token := uint64(1); b.Loop(); token++ {
		workload.Check(b, fence.Check("name", token))
	}
}

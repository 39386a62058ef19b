package sharded_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/lockload"
	"github.com/coterie-go/coterie/lock/sharded"
)

// One operation is an Acquire and its Release, over two lock services in memory.
func BenchmarkAcquire(b *testing.B) {
	s := startServices("east", "west")
	b.Cleanup(s.close)
	locks, err := sharded.Open(b.Context(), sharded.Config{Store: s.store, Locker: s.locker, Primaries: []string{"east", "west"}})
	workload.Check(b, err)
	workload.Cleanup(b, locks.Close)
	b.ReportAllocs()
	for b.Loop() {
		workload.Check(b, lockload.Lock(b.Context(), locks))
	}
}

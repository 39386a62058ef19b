package leased_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/kvload"
	"github.com/coterie-go/coterie/internal/testkit/workload/lockload"
	"github.com/coterie-go/coterie/lock/leased"
)

// One operation is an Acquire and its Release, on one node in memory.
func BenchmarkAcquire(b *testing.B) {
	_, replica := kvload.KV(b)
	locks, err := leased.New(leased.Config{Replica: replica})
	workload.Check(b, err)
	workload.Cleanup(b, locks.Close)
	b.ReportAllocs()
	for b.Loop() {
		workload.Check(b, lockload.Lock(b.Context(), locks))
	}
}

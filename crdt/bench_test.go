package crdt_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/workload"
)

// One operation increments a counter of 16 replicas, and returns the delta.
func BenchmarkGCounterInc(b *testing.B) { workload.IncCounter(b, 16) }

// One operation adds a new key of 16 bytes to a set of up to 100,000 keys, and returns the delta.
func BenchmarkORSetAdd(b *testing.B) { workload.AddToSet(b, workload.SetKeys(100_000)) }

// One operation merges the full state of an equal set.
func BenchmarkORSetMerge(b *testing.B) {
	for _, n := range []int{1000, 100_000} {
		b.Run(fmt.Sprintf("keys=%d", n), func(b *testing.B) { workload.MergeSets(b, workload.SetKeys(n)) })
	}
}

// Package clockload holds the shared benchmark work of clock.
package clockload

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/workload"
)

// Parallel runs op on all procs.
func Parallel(b *testing.B, op func()) {
	b.Helper()
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			op()
		}
	})
}

// HLCNow reads one hybrid clock on all procs.
func HLCNow(b *testing.B) {
	b.Helper()
	hlc, err := clock.NewHLC(clock.HLCConfig{Node: "a"})
	workload.Check(b, err)
	Parallel(b, func() { hlc.Now() })
}

// VectorCounts generates a vector of n nodes, and returns their sorted ids.
func VectorCounts(n int) (map[coterie.NodeID]uint64, []coterie.NodeID) {
	draw := rand.New(rand.NewPCG(1, uint64(n)))
	counts, ids := map[coterie.NodeID]uint64{}, make([]coterie.NodeID, n)
	for i := range ids {
		ids[i] = coterie.NodeID(fmt.Sprintf("node-%04d", i))
		counts[ids[i]] = 1 + draw.Uint64N(1_000_000)
	}
	return counts, ids
}

// OrderedVectors returns two vectors of n nodes that differ only in the last node.
func OrderedVectors(n int) (base, later map[coterie.NodeID]uint64) {
	base, ids := VectorCounts(n)
	later = maps.Clone(base)
	later[ids[n-1]]++
	return base, later
}

// CompareVectors compares the [OrderedVectors].
func CompareVectors(b *testing.B, n int) {
	b.Helper()
	base, later := OrderedVectors(n)
	x, y := clock.VectorOf(base), clock.VectorOf(later)
	b.ReportAllocs()
	for b.Loop() {
		if order := x.Compare(y); order != clock.Before {
			b.Fatalf("the order is %v", order)
		}
	}
}

// ConcurrentVectors returns a base of n nodes and two concurrent successors. The union also has n/8 extra nodes.
func ConcurrentVectors(n int) (base, other, union map[coterie.NodeID]uint64, extra []coterie.NodeID) {
	base, ids := VectorCounts(n)
	other, union = maps.Clone(base), maps.Clone(base)
	for i, id := range ids {
		other[id] += uint64(i % 2)
		union[id] += uint64((i + 1) % 2)
	}
	for i := range n / 8 {
		id := ids[8*i] + "x" // spread over the order of ids
		extra = append(extra, id)
		union[id] = 1
	}
	return base, other, union, extra
}

// MergeVectors merges the [ConcurrentVectors] in place. Every eighth merge takes the union, and then copies the base back.
func MergeVectors(b *testing.B, n int) {
	b.Helper()
	base, other, union, _ := ConcurrentVectors(n)
	start, same, more := clock.VectorOf(base), clock.VectorOf(other), clock.VectorOf(union)
	v := start.Clone()
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if i%8 < 7 {
			v.Merge(same)
			continue
		}
		v.Merge(more)
		v.CopyFrom(start)
	}
}

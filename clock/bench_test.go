package clock_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/workload/clockload"
)

// One operation is a timestamp from a hybrid clock that all procs share.
func BenchmarkHLCNow(b *testing.B) { clockload.HLCNow(b) }

// One operation compares two vectors that differ only in the last node.
func BenchmarkVectorCompare(b *testing.B) {
	for _, n := range []int{16, 1024} {
		b.Run(fmt.Sprintf("nodes=%d", n), func(b *testing.B) { clockload.CompareVectors(b, n) })
	}
}

// One operation merges a vector in place; every eighth merge adds nodes, and a copy removes them again.
func BenchmarkVectorMerge(b *testing.B) {
	for _, n := range []int{16, 1024} {
		b.Run(fmt.Sprintf("nodes=%d", n), func(b *testing.B) { clockload.MergeVectors(b, n) })
	}
}

// One operation counts a local event.
func BenchmarkLamportTick(b *testing.B) {
	var l clock.Lamport
	for b.Loop() {
		l.Tick()
	}
}

// One operation counts the receipt of a message from a clock that is ahead.
func BenchmarkLamportWitness(b *testing.B) {
	var l clock.Lamport
	for b.Loop() {
		if _, err := l.Witness(l.Now() + 1); err != nil {
			b.Fatal(err)
		}
	}
}

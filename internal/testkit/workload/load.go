package workload

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/coterie-go/coterie"
)

// Run is a closed loop: it shares b.N calls among the callers, and each caller has one call in progress. Callers are
// numbered from 0, and calls from 1. Run measures the time and the allocations of the calls alone. An error fails the benchmark.
func Run(b *testing.B, callers int, call func(caller, n int) error) {
	b.Helper()
	var next atomic.Int64
	var wg sync.WaitGroup
	b.ReportAllocs()
	b.ResetTimer()
	for caller := range callers {
		wg.Go(func() {
			for n := int(next.Add(1)); n <= b.N; n = int(next.Add(1)) {
				if err := call(caller, n); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	b.StopTimer()
	if b.Failed() {
		b.FailNow()
	}
}

// Check ends the benchmark if err is not nil.
func Check(b *testing.B, err error) { //nolint:thelper // Helper takes a lock, so a measured loop must not pay for it
	if err != nil {
		b.Helper()
		b.Fatal(err)
	}
}

// Cleanup calls stop at the end of the benchmark. An error fails the benchmark.
func Cleanup(b *testing.B, stop func() error) {
	b.Helper()
	b.Cleanup(func() {
		if err := stop(); err != nil {
			b.Error(err)
		}
	})
}

// Repeat measures op on one goroutine. An error fails the benchmark.
func Repeat(b *testing.B, op func() error) {
	b.Helper()
	b.ReportAllocs()
	for b.Loop() {
		Check(b, op())
	}
}

// Listen returns a listener on a free port of the loopback. It is closed at the end of the benchmark.
func Listen(b *testing.B) net.Listener {
	b.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	Check(b, err)
	b.Cleanup(func() { _ = listener.Close() }) // a server may have closed it already
	return listener
}

// GroupIDs are the nodes of a group, as the first parts of their journals' paths too.
var GroupIDs = []coterie.NodeID{"a", "b", "c"}

// NodeIDs returns the names of n nodes.
func NodeIDs(n int) []coterie.NodeID {
	ids := make([]coterie.NodeID, n)
	for i := range ids {
		ids[i] = coterie.NodeID(fmt.Sprintf("node-%d", i))
	}
	return ids
}

// ReportEach reports the nanoseconds of one of the parts that make an operation.
func ReportEach(b *testing.B, parts int, unit string) {
	b.Helper()
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*parts), unit)
}

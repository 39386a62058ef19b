package workload

import (
	"sync"
	"sync/atomic"
	"testing"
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

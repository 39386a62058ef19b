package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const floorBytes = 64 << 20

// heapFloor returns memory that the garbage collector counts as live. With little data the collector would otherwise run many
// times a second. The memory is never touched, but a busy node keeps up to the same amount of garbage more.
func heapFloor() []byte {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" { // the operator decides
		return nil
	}
	return make([]byte, floorBytes)
}

// paceCollector holds the floor until the rest of the heap has reached its size. From then on it permits less garbage than the
// runtime would, as far as the heap consists of values. The collector does not read them, so its further runs cost little.
func paceCollector(floor []byte, done <-chan struct{}) {
	if floor == nil {
		return
	}
	defer debug.SetGCPercent(100)
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	percent := 100
	for looks := time.Tick(100 * time.Millisecond); ; {
		select {
		case <-looks:
		case <-done:
			return
		}
		metrics.Read(heap)
		live, withPointers := heap[0].Value.Uint64(), heap[1].Value.Uint64()
		runtime.KeepAlive(floor)
		if live >= 2*floorBytes {
			floor = nil
		}
		wanted := 100
		if live >= 2*floorBytes && withPointers < live/4 {
			wanted = 50
		}
		if wanted != percent {
			percent = wanted
			debug.SetGCPercent(percent)
		}
	}
}

package metrics

import (
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/coterie-go/coterie/internal/cputime"
)

type runtimeMetrics struct {
	CPU            time.Duration `metric:"counter" help:"Processor time of the process, user and system."`
	MemoryBytes    uint64        `metric:"gauge" help:"Memory that Go has mapped and not returned."`
	HeapBytes      uint64        `metric:"gauge" help:"Bytes of the objects on the heap, including uncollected garbage."`
	AllocatedBytes uint64        `help:"Bytes of all allocations on the heap."`
	GCCycles       uint64        `help:"Garbage collections that have finished."`
	Goroutines     int           `help:"Goroutines that exist."`
}

// Runtime adds the source "runtime". Reading it does not stop the program. Its metrics are:
//
//	runtime_cpu_seconds_total      processor time of the process, user and system; 0 except on Unix and Windows
//	runtime_memory_bytes           memory that Go has mapped and not returned
//	runtime_heap_bytes             objects on the heap, including uncollected garbage
//	runtime_allocated_bytes_total  all allocations on the heap
//	runtime_gc_cycles_total        finished garbage collections
//	runtime_goroutines             goroutines
func Runtime(set *Set) error {
	return Add(set, "runtime", nil, func() runtimeMetrics {
		s := []metrics.Sample{
			{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
			{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/cycles/total:gc-cycles"},
		}
		metrics.Read(s)
		return runtimeMetrics{
			CPU:            cputime.Used(), // The runtime's own estimate advances only with each garbage collection.
			MemoryBytes:    s[0].Value.Uint64() - s[1].Value.Uint64(),
			HeapBytes:      s[2].Value.Uint64(),
			AllocatedBytes: s[3].Value.Uint64(),
			GCCycles:       s[4].Value.Uint64(),
			Goroutines:     runtime.NumGoroutine(),
		}
	})
}

package benchmarks

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/workload/clockload"
)

// BenchmarkHLCNow is one clock shared by all procs. The mutex form has the shape of CockroachDB's util/hlc: wall time
// and counter in a struct behind a lock. time.Now is the floor: any clock must read it.
func BenchmarkHLCNow(b *testing.B) {
	mutex := &clockMutexHLC{now: func() int64 { return time.Now().UnixNano() }}
	b.Run("impl=coterie", clockload.HLCNow)
	b.Run("impl=mutex", func(b *testing.B) { clockload.Parallel(b, func() { mutex.Now() }) })
	b.Run("impl=timenow", func(b *testing.B) { clockload.Parallel(b, func() { clockSink(time.Now()) }) })
}

// BenchmarkVectorCompare compares vectors of the same ids that differ at the end, so that nobody can stop early.
func BenchmarkVectorCompare(b *testing.B) {
	for _, n := range []int{16, 1024} {
		base, later := clockload.OrderedVectors(n)
		b.Run(fmt.Sprintf("n=%d/impl=coterie", n), func(b *testing.B) { clockload.CompareVectors(b, n) })
		b.Run(fmt.Sprintf("n=%d/impl=map", n), func(b *testing.B) {
			for b.Loop() {
				if clockMap(base).compare(later) != clock.Before {
					b.Fatal("wrong")
				}
			}
		})
	}
}

// BenchmarkVectorMerge merges in place. Every eighth merge is a union that brings in an eighth more ids, after which
// each form goes back to its ids in the way that is cheapest for it: a copy for the slice, deletes for the map.
func BenchmarkVectorMerge(b *testing.B) {
	for _, n := range []int{16, 1024} {
		base, other, union, extra := clockload.ConcurrentVectors(n)
		b.Run(fmt.Sprintf("n=%d/impl=coterie", n), func(b *testing.B) { clockload.MergeVectors(b, n) })
		b.Run(fmt.Sprintf("n=%d/impl=map", n), func(b *testing.B) {
			b.ReportAllocs()
			v := clockMap(maps.Clone(base))
			for i := 0; b.Loop(); i++ {
				if i%8 < 7 {
					v.merge(other)
					continue
				}
				v.merge(union)
				for _, id := range extra {
					delete(v, id)
				}
			}
		})
	}
}

// BenchmarkVectorEncode encodes one message. gob makes each message readable alone, as coterie does; the -stream forms
// keep an encoder, which writes gob's type description, and coterie's node ids, once.
func BenchmarkVectorEncode(b *testing.B) {
	for _, n := range []int{16, 1024} {
		drawn, _ := clockload.VectorCounts(n)
		counts := clockMap(drawn) // gob writes the name of the type
		v := clock.VectorOf(counts)
		b.Run(fmt.Sprintf("n=%d/impl=coterie", n), func(b *testing.B) {
			b.ReportAllocs()
			var buf []byte
			for b.Loop() {
				buf, _ = v.AppendBinary(buf[:0])
			}
			b.ReportMetric(float64(len(buf)), "wire-B")
		})
		b.Run(fmt.Sprintf("n=%d/impl=coterie-stream", n), func(b *testing.B) {
			b.ReportAllocs()
			var enc clock.VectorEncoder
			buf := enc.AppendVector(nil, v)
			for b.Loop() {
				buf = enc.AppendVector(buf[:0], v)
			}
			b.ReportMetric(float64(len(buf)), "wire-B")
		})
		b.Run(fmt.Sprintf("n=%d/impl=gob", n), func(b *testing.B) {
			b.ReportAllocs()
			var buf bytes.Buffer
			for b.Loop() {
				buf.Reset()
				if err := gob.NewEncoder(&buf).Encode(counts); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(buf.Len()), "wire-B")
		})
		b.Run(fmt.Sprintf("n=%d/impl=gob-stream", n), func(b *testing.B) {
			b.ReportAllocs()
			var buf bytes.Buffer
			enc := gob.NewEncoder(&buf)
			_ = enc.Encode(counts)
			for b.Loop() {
				buf.Reset()
				if err := enc.Encode(counts); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(buf.Len()), "wire-B")
		})
	}
}

//go:noinline
func clockSink(time.Time) {}

// clockMutexHLC is a hybrid clock behind a lock.
type clockMutexHLC struct {
	now func() int64

	mu      sync.Mutex // guards what follows
	wall    int64
	logical int32
}

func (c *clockMutexHLC) Now() (wall int64, logical int32) {
	physical := c.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.wall >= physical {
		c.logical++
	} else {
		c.wall, c.logical = physical, 0
	}
	return c.wall, c.logical
}

// clockMap is a vector clock of GoVector's shape: a map, compared by length first, then id by id.
type clockMap map[coterie.NodeID]uint64

func (c clockMap) compare(o clockMap) clock.Ordering {
	result := clock.Equal
	if len(c) > len(o) {
		result = clock.After
	} else if len(c) < len(o) {
		result = clock.Before
	}
	for id := range o {
		if _, found := c[id]; found {
			if o[id] > c[id] {
				switch result {
				case clock.Equal:
					result = clock.Before
				case clock.After:
					return clock.Concurrent
				}
			} else if o[id] < c[id] {
				switch result {
				case clock.Equal:
					result = clock.After
				case clock.Before:
					return clock.Concurrent
				}
			}
		} else if result == clock.Equal {
			return clock.Concurrent
		} else if result == clock.After {
			return clock.Concurrent
		}
	}
	for id := range c {
		if _, found := o[id]; !found && result != clock.After {
			return clock.Concurrent
		}
	}
	return result
}

func (c clockMap) merge(o clockMap) {
	for id := range o {
		if c[id] < o[id] {
			c[id] = o[id]
		}
	}
}

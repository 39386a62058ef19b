package kv

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func liveHeap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// shape is a kind of keys, and how they are written.
type shape struct {
	keyBytes, valueBytes int
	batch                int // acts in a transaction
	leased               bool
}

// writer writes the keys of a shape, and notes the largest heap that it has seen.
type writer struct {
	*log
	shape
	lease      uint64
	base, peak int64
}

func newWriter(t *testing.T, s shape, cfg Config) *writer {
	w := &writer{shape: s, base: liveHeap(), log: newLog(t, cfg)}
	w.s.Restored(w.now, 1<<40) // large revisions take more bytes
	if s.leased {
		w.lease = w.grant(time.Hour)
	}
	return w
}

// key sorts as its number.
func (w *writer) key(i int) string {
	return strings.Repeat("k", w.keyBytes-3) + string([]byte{byte(i >> 16), byte(i >> 8), byte(i)})
}

func (w *writer) put(i int) Op {
	return Put{Key: w.key(i), Value: make([]byte, w.valueBytes), Lease: w.lease}
}

// keysIn is how many keys a limit has room for.
func (w *writer) keysIn(bytes int64) int {
	return int(bytes) / (w.keyBytes + w.valueBytes + keyOverhead)
}

// each applies n acts, and then looks at the heap.
func (w *writer) each(n int, act func(i int) Op) {
	for i := 0; i < n; {
		var ops []Op
		for ; i < n && len(ops) < w.batch; i++ {
			ops = append(ops, act(i))
		}
		w.do(ops...)
	}
	w.peak = max(w.peak, liveHeap()-w.base)
	runtime.KeepAlive(w)
}

var shapes = map[string]shape{
	"tiny keys, one by one": {keyBytes: 3, batch: 1},
	"tiny keys in pairs":    {keyBytes: 3, batch: 2},
	"tiny keys of a lease":  {keyBytes: 3, batch: 33, leased: true},
	"usual keys":            {keyBytes: 12, valueBytes: 100, batch: 100},
	"long keys":             {keyBytes: MaxKeyBytes - 1, batch: 5},
	"large values":          {keyBytes: 3, valueBytes: 32 << 10, batch: 1}, // Go rounds this size up the most
}

func TestMaxBytesBoundsTheHeap(t *testing.T) {
	for name, s := range shapes {
		t.Run(name, func(t *testing.T) {
			limit := int64(testsize.N(1<<20, 64<<20))
			w := newWriter(t, s, Config{MaxBytes: limit, HistoryBytes: 1})
			n := w.keysIn(limit)
			w.each(n, w.put)
			w.each(n, func(i int) Op { return w.put(i * 7919 % n) })
			require.Less(t, w.peak, 2*limit)
			t.Logf("%.2f times the limit", float64(w.peak)/float64(limit))

			w.each(n/2, func(i int) Op { return Delete{Span: Key(w.key(2 * i))} })
			w.s.forgotten = forgotten{} // HistoryBytes bounds it
			require.Less(t, liveHeap()-w.base, 2*w.s.root.size()+64<<10, "after half of the keys have gone")
			runtime.KeepAlive(w)
		})
	}
}

func TestHistoryBytesBoundsTheHeap(t *testing.T) {
	for name, s := range shapes {
		t.Run(name, func(t *testing.T) {
			limit := int64(testsize.N(1<<20, 64<<20))
			w := newWriter(t, s, Config{HistoryBytes: limit, HistorySize: 1 << 30})
			for range 8 {
				w.each(w.keysIn(limit)/3, func(i int) Op { return w.put(i % 2) })
			}
			require.Greater(t, w.s.history.bytes, limit*8/10)
			require.Less(t, w.peak, 2*limit+2*int64(s.valueBytes), "the two keys are not part of the history")
			t.Logf("%.2f times the limit", float64(w.peak)/float64(limit))
		})
	}
}

// The history counts no deleted value, and a replica remembers deletions beyond its history.
func TestLimitsBoundTheHeapAfterDeletions(t *testing.T) {
	testsize.Long(t)
	testsize.OneGoroutine(t)
	const limit = 6 << 20
	for name, s := range map[string]shape{"long keys": shapes["long keys"], "large values": {keyBytes: 3, valueBytes: 16 << 10, batch: 5}} {
		for _, atOnce := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, at once %v", name, atOnce), func(t *testing.T) {
				w := newWriter(t, s, Config{MaxBytes: limit, HistoryBytes: limit})
				n := w.keysIn(limit)
				for round := range max(testsize.N(4, 6), 4) {
					w.each(n, func(i int) Op { return w.put(round*n + i) })
					if atOnce {
						w.each(1, func(int) Op { return Delete{} })
					} else {
						w.each(n, func(i int) Op { return Delete{Span: Key(w.key(round*n + i))} })
					}
				}
				require.Less(t, w.peak, int64(2*(limit+limit)))
				t.Logf("%.2f times the limits", float64(w.peak)/(2*limit))
			})
		}
	}
}

// A watch must not pass a deletion that the replica has dropped for want of memory.
func TestWatchEndsAtAForgottenDeletionOfLongKeys(t *testing.T) {
	w := newWriter(t, shapes["long keys"], Config{HistoryBytes: 1})
	n := 3 * w.keysIn(leastSpare)
	w.each(n, w.put)
	from := w.s.revision + 1
	w.each(n, func(i int) Op { return Delete{Span: Key(w.key(i))} })
	require.Less(t, w.s.forgotten.young.len()+w.s.forgotten.old.len(), n)
	for i := range n {
		_, _, err := w.watch(Key(w.key(i)), from)
		require.ErrorIs(t, err, ErrCompacted)
	}
	_, _, err := w.watch(Key("quiet"), w.s.revision-10)
	require.NoError(t, err)
}

func TestRestoreAllocatesTwiceForEachKey(t *testing.T) {
	const keys = 10_000
	l := newLog(t, Config{HistoryBytes: keys * 40}) // about half of the keys are in the history
	l.fill(keys, 0)
	snapshot := l.snapshot()
	allocations := testing.AllocsPerRun(1, func() { require.NoError(t, l.s.Restore(bytes.NewReader(snapshot))) })
	require.Less(t, allocations/keys, 3.0)
}

func TestQuietWatchOutlastsOneCompactionOfManyLongKeys(t *testing.T) {
	w := newWriter(t, shapes["long keys"], Config{})
	n := 3 * w.keysIn(leastSpare)
	w.each(n, w.put)
	from := w.s.revision + 1
	w.each(n, func(i int) Op { return Delete{Span: Key(w.key(i))} })
	w.s.bounds.historyBytes = 1
	w.do(Put{Key: "other"})
	_, _, err := w.watch(Key("quiet"), from)
	require.NoError(t, err)
}

func TestOverwritesOfLaterKeysDoNotEndALateRevision(t *testing.T) {
	l := newLog(t, Config{MaxBytes: 1 << 20, HistoryBytes: 1})
	l.fill(bulkKeys, 0)
	l.do(Delete{})
	for range 100 {
		l.do(Put{Key: "other", Value: make([]byte, 100<<10)})
	}
	require.Len(t, l.s.late, 1)
}

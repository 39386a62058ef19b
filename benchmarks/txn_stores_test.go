package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coterie-go/coterie/internal/testkit/workload/txnload"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/mvcc"
)

// BenchmarkLocking runs 16 callers in memory. With keys=disjoint a transaction has two reads and two writes. With
// keys=hot all callers change one key, and compute for 100 us between the read and the write. The computation runs in
// one piece, or in ten pieces between which the goroutine yields, as it does around calls that block.
func BenchmarkLocking(b *testing.B) {
	for _, impl := range []struct {
		name string
		open func(*testing.B) txnload.ReadWrite
	}{{"coterie", txnload.OnLocking(locking.WoundWait)}, {"coterie-detect", txnload.OnLocking(locking.Detect)}, {"mvcc", txnload.OnMVCC}} {
		b.Run("keys=disjoint/impl="+impl.name, func(b *testing.B) {
			update := impl.open(b)
			mvccRun(b, func(c, i int) error {
				return update(func() {}, txnload.StoreKey(true, c, 7*i), txnload.StoreKey(true, c, 7*i+1))
			})
		})
		for _, pieces := range []int{1, 10} {
			b.Run(fmt.Sprintf("keys=hot/pieces=%d/impl=%s", pieces, impl.name), func(b *testing.B) {
				update := impl.open(b)
				var tries atomic.Int64
				mvccRun(b, func(int, int) error { return update(func() { tries.Add(1); txnCompute(pieces) }, "hot") })
				b.ReportMetric(float64(tries.Load())/float64(b.N), "tries/op")
			})
		}
	}
}

func txnCompute(pieces int) {
	for piece := range pieces {
		if piece > 0 {
			runtime.Gosched()
		}
		for begun := time.Now(); time.Since(begun) < 100*time.Microsecond/time.Duration(pieces); {
			continue
		}
	}
}

// BenchmarkReadAt reads keys in one read-only transaction, with nothing prepared. The rows impl=view use Store.View.
func BenchmarkReadAt(b *testing.B) {
	ctx, keys := context.Background(), txnload.StoreKeys(false)
	s, err := mvcc.Open(mvcc.Config{History: time.Minute, Level: mvcc.Snapshot})
	if err != nil {
		b.Fatal(err)
	}
	fill := s.Begin()
	for _, key := range keys {
		err = errors.Join(err, fill.Put(key, nil))
	}
	if err = errors.Join(err, fill.Commit(ctx, "")); err != nil {
		b.Fatal(err)
	}
	at := fill.CommitTime()
	for _, reads := range []int{1, 100} {
		read := func(tx *mvcc.Tx) error {
			for _, key := range keys[:reads] {
				if _, ok := tx.Get(key); !ok {
					return errors.New("not found")
				}
			}
			return nil
		}
		b.Run(fmt.Sprintf("reads=%d/impl=coterie", reads), func(b *testing.B) {
			mvccRun(b, func(int, int) error {
				tx, err := s.ReadAt(ctx, at)
				if err != nil {
					return err
				}
				return errors.Join(read(tx), tx.Commit(ctx, ""))
			})
		})
		b.Run(fmt.Sprintf("reads=%d/impl=view", reads), func(b *testing.B) {
			mvccRun(b, func(int, int) error { return s.View(ctx, read) })
		})
	}
}

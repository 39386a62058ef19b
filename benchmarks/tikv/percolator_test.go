// Package tikv compares txn/percolator and hashring/shard with TiKV's client. It is a module of its own, because that client has many
// dependencies.
package tikv

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/pingcap/log"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/testutils"
	"github.com/tikv/client-go/v2/tikv"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/txn/percolator"
)

var value = make([]byte, 16)

// transaction reads and writes two keys.
type transaction func(ctx context.Context, keys [2]string) error

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func openCoterie(b *testing.B) transaction {
	b.Helper()
	db, err := percolator.Open(percolator.Config{Store: &percolator.MemoryStore{}, Oracle: &percolator.MemoryOracle{}})
	check(b, err)
	b.Cleanup(func() { _ = db.Close() })
	return func(ctx context.Context, keys [2]string) error {
		return db.Update(ctx, func(tx *percolator.Tx) error {
			for _, key := range keys {
				if _, err := tx.Get(ctx, key); err != nil && !errors.Is(err, percolator.ErrNotFound) {
					return err
				}
			}
			return errors.Join(tx.Put(keys[0], value), tx.Put(keys[1], value))
		})
	}
}

func openTiKV(b *testing.B) transaction {
	b.Helper()
	log.SetLevel(zap.ErrorLevel) // its log lines would break the rows of the results
	client, cluster, placement, err := testutils.NewMockTiKV("", nil)
	check(b, err)
	testutils.BootstrapWithSingleStore(cluster)
	store, err := tikv.NewTestTiKVStore(client, placement, nil, nil, 0)
	check(b, err)
	b.Cleanup(func() { _ = store.Close() })
	return func(ctx context.Context, keys [2]string) error {
		tx, err := store.Begin()
		if err != nil {
			return err
		}
		for _, key := range keys {
			if _, err := tx.Get(ctx, []byte(key)); err != nil && !tikverr.IsErrNotFound(err) {
				return err
			}
		}
		return errors.Join(tx.Set([]byte(keys[0]), value), tx.Set([]byte(keys[1]), value), tx.Commit(ctx))
	}
}

// BenchmarkPercolator runs transactions of two reads and two writes on disjoint keys. Both clients have their store and
// their oracle in memory. TiKV's mock is made for tests, so the row says nothing about a TiKV cluster.
func BenchmarkPercolator(b *testing.B) {
	for _, callers := range []int{1, 16} {
		b.Run(fmt.Sprintf("callers=%d/impl=coterie", callers), func(b *testing.B) { measure(b, callers, openCoterie(b)) })
		b.Run(fmt.Sprintf("callers=%d/impl=tikv", callers), func(b *testing.B) { measure(b, callers, openTiKV(b)) })
	}
}

func measure(b *testing.B, callers int, run transaction) {
	b.Helper()
	b.ReportAllocs()
	b.ResetTimer()
	var group errgroup.Group
	for caller := range callers {
		group.Go(func() (err error) {
			for i := 0; i*callers+caller < b.N && err == nil; i++ {
				err = run(context.Background(), [2]string{fmt.Sprint(caller, "a", i%250), fmt.Sprint(caller, "b", i%250)})
			}
			return err
		})
	}
	check(b, group.Wait())
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "commits/s")
}

package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/txnload"
	"github.com/coterie-go/coterie/txn/mvcc"
)

// mvccRun spreads b.N operations over the callers.
func mvccRun(b *testing.B, f func(caller, i int) error) {
	b.Helper()
	workload.Run(b, txnload.StoreCallers, f)
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "txns/s")
}

// BenchmarkMVCC runs transactions of two reads and two writes, and single reads, by 16 callers in memory. Badger is v4 in
// memory mode, with conflict detection. impl=shardmap is a map of 256 locked shards, which has no transactions.
func BenchmarkMVCC(b *testing.B) {
	ctx := context.Background()
	value := make([]byte, 16)
	for _, keys := range []string{"disjoint", "same"} {
		disjoint := keys == "disjoint"
		b.Run(fmt.Sprintf("op=txn/keys=%s/impl=coterie", keys), func(b *testing.B) {
			s := txnload.MVCC(b, disjoint)
			mvccRun(b, func(c, i int) error {
				return s.Update(ctx, func(tx *mvcc.Tx) error {
					for j := range 2 {
						key := txnload.StoreKey(disjoint, c, 7*i+j)
						tx.Get(key)
						if err := tx.Put(key, value); err != nil {
							return err
						}
					}
					return nil
				})
			})
		})
		b.Run(fmt.Sprintf("op=txn/keys=%s/impl=badger", keys), func(b *testing.B) {
			db := mvccBadger(b, disjoint)
			mvccRun(b, func(c, i int) error {
				for {
					err := db.Update(func(tx *badger.Txn) error {
						for j := range 2 {
							key := []byte(txnload.StoreKey(disjoint, c, 7*i+j))
							if _, err := tx.Get(key); err != nil {
								return err
							}
							if err := tx.Set(key, value); err != nil {
								return err
							}
						}
						return nil
					})
					if !errors.Is(err, badger.ErrConflict) {
						return err
					}
				}
			})
		})
		all := txnload.StoreKeys(disjoint)
		b.Run(fmt.Sprintf("op=read/keys=%s/impl=coterie", keys), func(b *testing.B) {
			s := txnload.MVCC(b, disjoint)
			mvccRun(b, func(_, i int) error {
				if _, ok := s.Get(all[i%len(all)]); !ok {
					return errors.New("not found")
				}
				return nil
			})
		})
		b.Run(fmt.Sprintf("op=read/keys=%s/impl=badger", keys), func(b *testing.B) {
			db := mvccBadger(b, disjoint)
			mvccRun(b, func(_, i int) error {
				return db.View(func(tx *badger.Txn) error {
					_, err := tx.Get([]byte(all[i%len(all)]))
					return err
				})
			})
		})
		b.Run(fmt.Sprintf("op=read/keys=%s/impl=shardmap", keys), func(b *testing.B) {
			var m mvccShards
			for _, key := range all {
				m.put(key, value)
			}
			mvccRun(b, func(_, i int) error {
				if _, ok := m.get(all[i%len(all)]); !ok {
					return errors.New("not found")
				}
				return nil
			})
		})
	}
}

func mvccBadger(b *testing.B, disjoint bool) *badger.DB {
	b.Helper()
	db, err := badger.Open(badger.DefaultOptions("").WithInMemory(true).WithLogger(nil))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = db.Close() })
	batch := db.NewWriteBatch()
	for _, key := range txnload.StoreKeys(disjoint) {
		if err := batch.Set([]byte(key), make([]byte, 16)); err != nil {
			b.Fatal(err)
		}
	}
	if err := batch.Flush(); err != nil {
		b.Fatal(err)
	}
	return db
}

// mvccShards is the map that many would write.
type mvccShards [256]struct {
	mu   sync.RWMutex
	data map[string][]byte
}

func (m *mvccShards) shard(key string) int {
	h := uint32(2166136261)
	for i := range len(key) {
		h = (h ^ uint32(key[i])) * 16777619
	}
	return int(h >> 24)
}

func (m *mvccShards) get(key string) ([]byte, bool) {
	s := &m[m.shard(key)]
	s.mu.RLock()
	defer s.mu.RUnlock()
	v, ok := s.data[key]
	return v, ok
}

func (m *mvccShards) put(key string, value []byte) {
	s := &m[m.shard(key)]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.data == nil {
		s.data = map[string][]byte{}
	}
	s.data[key] = value
}

package kv_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/kvload"
)

// One operation is a Put of 256 bytes on one node in memory.
func BenchmarkPut(b *testing.B) {
	client, _ := kvload.KV(b)
	value := make([]byte, 256)
	b.ReportAllocs()
	for b.Loop() {
		_, err := client.Put(b.Context(), "key", value)
		workload.Check(b, err)
	}
}

// One operation is a linearizable Get of 256 bytes on one node in memory.
func BenchmarkGet(b *testing.B) {
	client, _ := kvload.KV(b)
	_, err := client.Put(b.Context(), "key", make([]byte, 256))
	workload.Check(b, err)
	b.ReportAllocs()
	for b.Loop() {
		_, err := client.Get(b.Context(), "key")
		workload.Check(b, err)
	}
}

const manyKeys = 500_000

func manyKey(i int) string { return fmt.Sprintf("key/%08d", i*48_271%manyKeys) }

// putMany writes keys of 112 bytes by one transaction, in a scattered order.
func putMany(b *testing.B, store *kv.Store, first, keys int) {
	b.Helper()
	var txn kv.Txn
	for i := range keys {
		txn.Then = append(txn.Then, kv.Put{Key: manyKey(first + i), Value: make([]byte, 100)})
	}
	apply(b, store, txn)
}

func apply(b *testing.B, store *kv.Store, txn kv.Txn) kv.TxnResult {
	b.Helper()
	command, err := txn.Command()
	workload.Check(b, err)
	res, err := kv.ReadTxnResult(store.Apply(coterie.Entry{Command: command}))
	workload.Check(b, err)
	return res
}

// One operation is a read in a store of 500,000 keys, and a Put. The history is full of 380,000 overwrites. The read is at the
// newest or at the oldest revision. A page has 100 keys, and counts all later keys.
func BenchmarkReadAtRevision(b *testing.B) {
	store, err := kv.New(kv.Config{HistorySize: 1 << 20})
	workload.Check(b, err)
	for i := 0; i < 2*manyKeys; i += 100 {
		putMany(b, store, i, 100)
	}
	next := 0
	for _, work := range []struct {
		name string
		get  func(key string) kv.Get
	}{
		{"key", func(key string) kv.Get { return kv.Get{Span: kv.Key(key)} }},
		{"count", func(key string) kv.Get { return kv.Get{Span: kv.Span{From: key}, CountOnly: true} }},
		{"page", func(key string) kv.Get { return kv.Get{Span: kv.Span{From: key}, Limit: 100} }},
		{"megabyte", func(key string) kv.Get { return kv.Get{Span: kv.Span{From: key}} }},
	} {
		for _, at := range []string{"newest", "oldest"} {
			b.Run(fmt.Sprintf("work=%s/at=%s", work.name, at), func(b *testing.B) {
				for b.Loop() {
					get := work.get(manyKey(next * 7))
					if at == "oldest" {
						get.Revision = store.Metrics().Oldest
					}
					apply(b, store, kv.Txn{Then: []kv.Op{get}})
					putMany(b, store, next, 1)
					next++
				}
			})
		}
	}
}

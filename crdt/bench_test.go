package crdt_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/testkit/workload/crdtload"
	"github.com/coterie-go/coterie/internal/testkit/workload/recordload"
)

// One operation increments a counter of 16 replicas, and returns the delta.
func BenchmarkGCounterInc(b *testing.B) { crdtload.IncCounter(b, 16) }

// One operation adds a new key of 16 bytes to a set of up to 100,000 keys, and returns the delta.
func BenchmarkORSetAdd(b *testing.B) { crdtload.AddToSet(b, crdtload.SetKeys(100_000)) }

// One operation merges the full state of an equal set.
func BenchmarkORSetMerge(b *testing.B) {
	for _, n := range []int{1000, 100_000} {
		b.Run(fmt.Sprintf("keys=%d", n), func(b *testing.B) { crdtload.MergeSets(b, crdtload.SetKeys(n)) })
	}
}

// One operation builds or decodes a map of 10,000 records, or edits one field of each record.
func BenchmarkRecord(b *testing.B) {
	list, rows := recordload.Records(), recordload.Rows(10_000)
	b.Run("work=build", func(b *testing.B) { list.Build(b, rows) })
	b.Run("work=decode", func(b *testing.B) { list.Decode(b, rows) })
	b.Run("work=edit", func(b *testing.B) { list.Edit(b, rows) })
	b.Run("work=apply", func(b *testing.B) { list.Apply(b, rows) })
}

// One operation takes the next timestamp, writes, and merges the delta at a peer. The map and the set have 1,000 keys.
func BenchmarkLWW(b *testing.B) {
	keys, now := crdtload.SetKeys(1000), time.Now()
	b.Run("type=register", func(b *testing.B) {
		var r, peer crdt.LWWRegister[string]
		for b.Loop() {
			peer.Merge(r.Set(r.NextTime("a", now), "value"))
		}
	})
	b.Run("type=map", func(b *testing.B) {
		var m, peer crdt.LWWMap[string, int]
		for i := 0; b.Loop(); i++ {
			peer.Merge(m.Put(m.NextTime("a", now), keys[i%len(keys)], i))
		}
	})
	b.Run("type=set", func(b *testing.B) {
		var s, peer crdt.LWWSet[string]
		for i := 0; b.Loop(); i++ {
			peer.Merge(s.Add(s.NextTime("a", now), keys[i%len(keys)]))
		}
	})
}

package kv_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/workload"
	"github.com/coterie-go/coterie/internal/workload/stores"
)

// One operation is a Put of 256 bytes on one node in memory.
func BenchmarkPut(b *testing.B) {
	client, _ := stores.KV(b)
	value := make([]byte, 256)
	b.ReportAllocs()
	for b.Loop() {
		_, err := client.Put(b.Context(), "key", value)
		workload.Check(b, err)
	}
}

// One operation is a linearizable Get of 256 bytes on one node in memory.
func BenchmarkGet(b *testing.B) {
	client, _ := stores.KV(b)
	_, err := client.Put(b.Context(), "key", make([]byte, 256))
	workload.Check(b, err)
	b.ReportAllocs()
	for b.Loop() {
		_, err := client.Get(b.Context(), "key")
		workload.Check(b, err)
	}
}

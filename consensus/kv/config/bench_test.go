package config_test

import (
	"testing"

	"github.com/coterie-go/coterie/consensus/kv/config"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/kvload"
)

// One operation is a read of the current value.
func BenchmarkGet(b *testing.B) {
	client, _ := kvload.KV(b)
	live, err := config.Open(b.Context(), config.Config[int]{Client: client, Name: "limit", Default: 1})
	workload.Check(b, err)
	workload.Cleanup(b, live.Close)
	b.ReportAllocs()
	for b.Loop() {
		live.Get()
	}
}

// One operation is the commit of a new version on one node in memory.
func BenchmarkPut(b *testing.B) {
	client, _ := kvload.KV(b)
	live, err := config.Open(b.Context(), config.Config[int]{Client: client, Name: "limit", Default: 1})
	workload.Check(b, err)
	workload.Cleanup(b, live.Close)
	var version uint64
	b.ReportAllocs()
	for b.Loop() {
		version, err = live.Put(b.Context(), 2, version)
		workload.Check(b, err)
	}
}

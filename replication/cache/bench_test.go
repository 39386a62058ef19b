package cache_test

import (
	"context"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/cacheload"
	"github.com/coterie-go/coterie/replication/cache"
)

// One operation is a hit on each of two goroutines.
func BenchmarkGetIfPresent(b *testing.B) {
	c, err := cache.New(cache.Config[string, string]{MaxEntries: cacheload.CacheKeys})
	workload.Check(b, err)
	workload.Cleanup(b, c.Close)
	cacheload.CacheHits(b, c.GetIfPresent, func(key, value string) { workload.Check(b, c.Set(b.Context(), key, value)) })
}

// One operation is a Get of a new key, which calls Load and evicts an entry once the cache is full.
func BenchmarkGetMiss(b *testing.B) {
	c, err := cache.New(cache.Config[int, int]{
		MaxEntries: cacheload.CacheKeys, Load: func(_ context.Context, key int) (int, error) { return key, nil },
	})
	workload.Check(b, err)
	workload.Cleanup(b, c.Close)
	b.ReportAllocs()
	for key := 0; b.Loop(); key++ {
		_, err := c.Get(b.Context(), key)
		workload.Check(b, err)
	}
}

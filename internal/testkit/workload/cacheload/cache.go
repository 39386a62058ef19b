// Package cacheload holds the shared benchmark work of replication/cache.
package cacheload

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"
)

// Zipf generates requests. After each 100,000 of them it adds cold keys that occur only once.
func Zipf(requests, keys, cold int) (trace []string) {
	zipf := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.01, 1, uint64(keys-1))
	for i := 1; i <= requests; i++ {
		trace = append(trace, "key-"+strconv.FormatUint(zipf.Uint64(), 10))
		for j := 0; i%100_000 == 0 && j < cold; j++ {
			trace = append(trace, "cold-"+strconv.Itoa(len(trace)))
		}
	}
	return trace
}

// CacheKeys is the number of entries that [CacheHits] needs.
const CacheKeys = 10_000

// CacheHits fills a cache, and reads it by a Zipf distribution. One operation is a hit on each of two goroutines.
// The metric p10-ns is the 10th percentile of batches of 1,000.
func CacheHits(b *testing.B, get func(key string) (string, bool), set func(key, value string)) {
	b.Helper()
	const requests, batch = 1 << 16, 1000
	trace := Zipf(requests, CacheKeys, 0)
	for i := range CacheKeys {
		set("key-"+strconv.Itoa(i), "value")
	}
	batches := b.N/batch + 1
	times := make([]time.Duration, 2*batches)
	b.ReportAllocs()
	b.ResetTimer()
	var readers sync.WaitGroup
	for reader := range 2 {
		readers.Go(func() {
			for i := reader * batches; i < (reader+1)*batches; i++ {
				began := time.Now()
				for j := range batch {
					if _, ok := get(trace[(i*batch+j)%requests]); !ok {
						b.Error("a key is missing")
						return
					}
				}
				times[i] = time.Since(began)
			}
		})
	}
	readers.Wait()
	slices.Sort(times)
	b.ReportMetric(float64(times[len(times)/10])/batch, "p10-ns")
}

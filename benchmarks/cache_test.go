package benchmarks

import (
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/Yiling-J/theine-go"
	"github.com/dgraph-io/ristretto/v2"
	"github.com/elastic/go-freelru"
	"github.com/maypok86/otter/v2"

	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/testkit/workload/cacheload"
	"github.com/coterie-go/coterie/replication/cache"
)

// cacheUnderTest is a local cache of any library.
type cacheUnderTest struct {
	get func(key string) (string, bool)
	set func(key, value string)
}

func cacheCheck(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func cacheOpen(b *testing.B, impl string, size int) cacheUnderTest {
	b.Helper()
	cfg := cache.Config[string, string]{MaxEntries: size}
	switch impl {
	case "otter", "coterie-on-otter":
		c := otter.Must(&otter.Options[string, string]{MaximumSize: size})
		if impl == "otter" {
			return cacheUnderTest{c.GetIfPresent, func(k, v string) { c.Set(k, v) }}
		}
		cfg.Local = cacheOtterLocal[string, string]{c}
	case "otter-bounded":
		c := otter.Must(&otter.Options[string, string]{MaximumSize: size, Executor: func(evict func()) { evict() }})
		return cacheUnderTest{c.GetIfPresent, func(k, v string) { c.Set(k, v) }}
	case "theine", "theine-bounded":
		c, err := theine.NewBuilder[string, string](int64(size)).Build()
		cacheCheck(b, err)
		b.Cleanup(c.Close)
		if impl == "theine-bounded" {
			return cacheUnderTest{c.Get, func(k, v string) { c.Set(k, v, 1); c.Wait() }}
		}
		return cacheUnderTest{c.Get, func(k, v string) { c.Set(k, v, 1) }}
	case "ristretto":
		c, err := ristretto.NewCache(&ristretto.Config[string, string]{
			NumCounters: 10 * int64(size), MaxCost: int64(size), BufferItems: 64, IgnoreInternalCost: true,
		})
		cacheCheck(b, err)
		b.Cleanup(c.Close)
		return cacheUnderTest{c.Get, func(k, v string) { c.Set(k, v, 1); c.Wait() }}
	case "freelru":
		c, err := freelru.NewSynced[string, string](uint32(size), func(k string) uint32 { return uint32(hashring.Hash(k)) })
		cacheCheck(b, err)
		return cacheUnderTest{c.Get, func(k, v string) { c.Add(k, v) }}
	case "coterie-s3fifo":
		cfg.Policy = cache.S3FIFO
	}
	c, err := cache.New(cfg)
	cacheCheck(b, err)
	b.Cleanup(func() { c.Close() })
	ctx := b.Context()
	return cacheUnderTest{c.GetIfPresent, func(k, v string) { c.Set(ctx, k, v) }}
}

func cacheMillion() int {
	if testing.Short() {
		return 20_000
	}
	return 1_000_000
}

func cacheDiskTrace(b *testing.B) []string {
	b.Helper()
	f, err := os.Open(filepath.Join(cmp.Or(os.Getenv("COTERIE_CACHE_TRACE"), "../../shared/cache-trace"), "cloudPhysicsIO.txt.gz"))
	if errors.Is(err, fs.ErrNotExist) {
		b.Skip("set COTERIE_CACHE_TRACE to a directory with cloudPhysicsIO.txt.gz, the compressed sample trace of libCacheSim")
	}
	cacheCheck(b, err)
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	cacheCheck(b, err)
	text, err := io.ReadAll(unzipped)
	cacheCheck(b, err)
	return strings.Fields(string(text))
}

// cacheTrace lists the keys that a function gives to the numbers of the requests.
func cacheTrace(key func(request int) int) []string {
	trace := make([]string, cacheMillion())
	for i := range trace {
		trace[i] = "key-" + strconv.Itoa(key(i))
	}
	return trace
}

// cacheWorkload returns the requests of one row. The generated traces scale with the size of the cache.
func cacheWorkload(b *testing.B, name string, size int) []string {
	b.Helper()
	random, hot := rand.New(rand.NewPCG(1, 2)), size*9/10
	switch name {
	case "zipf":
		return cacheload.Zipf(cacheMillion(), 1_000_000, 0)
	case "zipf-scans":
		return cacheload.Zipf(cacheMillion(), 1_000_000, 30_000)
	case "moving-fast": // the hot keys fit, and all of them change after 11 requests for each
		return cacheTrace(func(i int) int { return i/(10*size)*size + random.IntN(hot) })
	case "moving-slow":
		return cacheTrace(func(i int) int { return i/(100*size)*size + random.IntN(hot) })
	case "moving-zipf":
		zipf := rand.NewZipf(random, 1.01, 1, uint64(100*size-1))
		return cacheTrace(func(i int) int { return i/(20*size)*100*size + int(zipf.Uint64()) })
	case "sliding": // one hot key changes after each 20 requests
		return cacheTrace(func(i int) int { return i/20 + random.IntN(hot) })
	case "loop":
		return cacheTrace(func(i int) int { return i % (size * 4 / 3) })
	}
	return cacheDiskTrace(b)
}

// BenchmarkCacheHitRatio replays a trace on an empty cache. Each miss is followed by a Set. Otter and theine evict in the
// background, and exceed their size meanwhile: on a loop otter then beats the best possible ratio. So here each Set waits
// for their evictions.
func BenchmarkCacheHitRatio(b *testing.B) {
	bounded := map[string]string{"otter": "otter-bounded", "theine": "theine-bounded"}
	for _, row := range []struct {
		trace string
		size  int
	}{
		{"zipf", 10_000}, {"zipf-scans", 10_000}, {"disk", 4900}, {"disk", 14_700},
		{"moving-fast", 1000}, {"moving-fast", 10_000}, {"moving-slow", 1000}, {"moving-zipf", 1000}, {"sliding", 1000},
		{"loop", 750}, {"loop", 7500},
	} {
		b.Run(fmt.Sprintf("trace=%s/size=%d", row.trace, row.size), func(b *testing.B) {
			trace := cacheWorkload(b, row.trace, row.size)
			for _, impl := range []string{"coterie", "coterie-s3fifo", "theine", "otter", "freelru"} {
				b.Run("impl="+impl, func(b *testing.B) {
					hits := 0
					for b.Loop() {
						c := cacheOpen(b, cmp.Or(bounded[impl], impl), row.size)
						for _, key := range trace {
							if _, ok := c.get(key); ok {
								hits++
							} else {
								c.set(key, key)
							}
						}
					}
					b.ReportMetric(100*float64(hits)/float64(b.N*len(trace)), "hit-%")
				})
			}
		})
	}
}

// BenchmarkCacheGet measures hits. One operation is a Get on each of two goroutines. The metric p10-ns is the 10th
// percentile of batches of 1,000.
func BenchmarkCacheGet(b *testing.B) {
	for _, impl := range []string{"coterie", "coterie-on-otter", "otter", "ristretto", "theine"} {
		b.Run("goroutines=2/impl="+impl, func(b *testing.B) {
			c := cacheOpen(b, impl, cacheload.CacheKeys)
			cacheload.CacheHits(b, c.get, c.set)
		})
	}
}

// BenchmarkCacheMemory reports the heap of one entry, without the bytes of its key and value. Both are strings.
func BenchmarkCacheMemory(b *testing.B) {
	keys := make([]string, cacheMillion())
	for i := range keys {
		keys[i] = strconv.Itoa(i)
	}
	heap := func() float64 {
		var stats runtime.MemStats
		for range 3 { // pools and cleanups release an earlier cache in steps
			runtime.GC()
		}
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	for _, impl := range []string{"coterie", "freelru", "otter", "theine"} {
		b.Run(fmt.Sprintf("entries=%d/impl=%s", len(keys), impl), func(b *testing.B) {
			var used float64
			for b.Loop() {
				before := heap()
				c := cacheOpen(b, impl, len(keys))
				for _, key := range keys {
					c.set(key, key)
				}
				used = heap() - before
				runtime.KeepAlive(c)
			}
			b.ReportMetric(used/float64(len(keys)), "heap-B")
		})
	}
}

package cache

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"iter"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/replication/cache/internal/evict"
)

var errClosed = fmt.Errorf("cache: %w", coterie.ErrClosed)

// Cache is a bounded map that loads missing values. Its methods are safe for concurrent use. Callers share the values, so
// nobody may change a value after the cache has it. That includes the spare capacity of a slice, as with a Go map. If several
// callers may append to a value, pass it through [slices.Clip] in Config.Load and before Set.
type Cache[K comparable, V any] struct {
	cfg       Config[K, V]
	seed      maphash.Seed
	start     time.Time // all times count from here, on the monotonic clock
	stripes   []stripe[K, V]
	ownStripe sync.Pool
	spread    atomic.Bool
	behind    *writeBehind[K, V] // nil in the other write modes
	table     table[K, V]
	misses    atomic.Uint64
	running   sync.WaitGroup     // loads and writes to the store
	overdue   *notice.Overdue[K] // watches the callbacks, each with one of its keys

	mu      sync.Mutex // guards the fields below, and the writes to table
	policy  *evict.Policy[item[K, V]]
	expiry  evict.Expiry[item[K, V]]
	sweeper *time.Timer
	sweepAt time.Duration
	pruneAt int // number of entries at which to look for the evictions of Config.Local
	links   links[K]
	changes history
	loads   map[K]*load[K, V]
	failed  map[K]failure
	storing map[K]*storeCall // writes of Through and Around in progress
	metrics Metrics
	closed  bool

	evictions []eviction[K, V]
	reporting int       // goroutines that call Config.OnEvict
	quiet     sync.Cond // signals that reporting has fallen
	warnings  notice.Limiter
}

// New returns an empty Cache. With a Journal, the cache first recovers the writes that the store lacks. The error names each
// wrong field of the Config.
func New[K comparable, V any](cfg Config[K, V]) (*Cache[K, V], error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.setDefaults()
	c := &Cache[K, V]{
		cfg: cfg, seed: maphash.MakeSeed(), start: time.Now(), sweepAt: never,
		stripes: make([]stripe[K, V], min(2*runtime.GOMAXPROCS(0), 128)),
		loads:   map[K]*load[K, V]{}, failed: map[K]failure{}, storing: map[K]*storeCall{},
	}
	c.overdue = notice.NewOverdue(cfg.Log, notice.Grace, "cache: a callback has not returned", func(key K) []any { return []any{"key", key} })
	c.quiet.L = &c.mu
	c.table.resize(1)
	policy, capacity := cmp.Or(cfg.Policy, TinyLFU), cfg.MaxBytes+int64(cfg.MaxEntries)
	if cfg.Local != nil {
		policy, capacity = FIFO, math.MaxInt64
	}
	c.policy = evict.New(string(policy), capacity, func(e *entry[K, V]) { c.evict(e, BySize) })
	if cfg.Write == Behind {
		if err := c.startBehind(); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *Cache[K, V]) hash(key K) uint32 { return uint32(maphash.Comparable(c.seed, key)) }

func (c *Cache[K, V]) find(key K) *entry[K, V] { return c.table.get(key, c.hash(key)) }

// hit returns the fresh entry of a key and its value, or nil. It needs no lock.
func (c *Cache[K, V]) hit(key K) (e *entry[K, V], value V) {
	e = c.table.get(key, c.hash(key))
	if e == nil || (e.Item.expires != never || c.cfg.IdleTTL > 0) && !c.use(e, 0) {
		return nil, value
	}
	value, ok := c.valueOf(e)
	if !ok {
		return nil, value
	}
	c.recordHit(e)
	return e, value
}

// Get returns the value of a key, and loads it if necessary. The error is [ErrNotFound], the error of the load, the error
// of ctx, or coterie.ErrClosed.
func (c *Cache[K, V]) Get(ctx context.Context, key K) (V, error) {
	if e, value := c.hit(key); e != nil {
		if e.Absent {
			return value, ErrNotFound
		}
		return value, nil
	}
	reads := []read[K, V]{{key: key}}
	if err := c.fetch(ctx, reads); err != nil {
		return *new(V), err
	}
	if !reads[0].found {
		return *new(V), ErrNotFound
	}
	return reads[0].value, nil
}

// GetMany returns the values of the keys that exist. A Backing loads the missing keys in batches. With Config.Load, up to
// BatchSize loads run at once. The first failed load fails the call.
func (c *Cache[K, V]) GetMany(ctx context.Context, keys []K) (map[K]V, error) {
	values := make(map[K]V, len(keys))
	var reads []read[K, V]
	for i, key := range keys {
		if e, value := c.hit(key); e == nil {
			reads = append(reads, read[K, V]{key: key})
		} else if !e.Absent {
			values[key] = value
		}
		if len(reads) == 0 || len(reads) < c.cfg.BatchSize && i < len(keys)-1 {
			continue
		}
		if err := c.fetch(ctx, reads); err != nil {
			return nil, err
		}
		for _, r := range reads {
			if r.found {
				values[r.key] = r.value
			}
		}
		reads = reads[:0]
	}
	return values, nil
}

// GetIfPresent returns the value of a key if the cache has a fresh one. It never loads.
func (c *Cache[K, V]) GetIfPresent(key K) (V, bool) {
	if e, value := c.hit(key); e != nil {
		return value, !e.Absent
	}
	if c.behind != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		if r := (read[K, V]{key: key}); !c.closed && c.readFresh(&r) {
			return r.value, r.found
		}
	}
	c.misses.Add(1)
	return *new(V), false
}

// All yields the fresh values in no order, without counting hits. The loop may change the cache, and may or may not see
// such changes.
func (c *Cache[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for e := range c.table.all {
			if value, ok := c.valueOf(e); ok && !e.Absent && c.now() < c.end(e, 0) && !yield(e.Item.key, value) {
				return
			}
		}
	}
}

// Len returns the number of entries, including stale entries and "not found" entries.
func (c *Cache[K, V]) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.table.count
}

// Close cancels the loads, waits for them and for Config.OnEvict, writes all dirty entries and empties the cache. If the
// store fails, the error counts the unwritten entries, and another Close tries again. Otherwise a second Close does
// nothing.
func (c *Cache[K, V]) Close() error {
	c.mu.Lock()
	c.closed = true
	for _, l := range c.loads {
		l.batch.abort()
	}
	if c.sweeper != nil {
		c.sweeper.Stop()
	}
	c.mu.Unlock()
	if c.behind != nil {
		c.behind.stop()
	}
	c.running.Wait()
	c.Clear()
	c.awaitReports()
	return c.Flush(context.Background())
}

// Metrics counts the work of a Cache since New.
type Metrics struct {
	Hits         uint64        `help:"Reads that a fresh entry answered, also an entry for a missing key."`
	StaleAnswers uint64        `help:"Reads that an expired entry answered."`
	Misses       uint64        `help:"Reads that no entry answered."`
	Loads        uint64        `help:"Keys whose load has ended."`
	LoadErrors   uint64        `help:"Keys whose load failed. ErrNotFound is not a failure."`
	LoadTime     time.Duration `metric:"counter" help:"The sum of the times of all loaded keys."`

	EvictedBySize       uint64 `help:"Entries that made room for others, and large loaded values that were not admitted."`
	EvictedByExpiry     uint64 `help:"Entries whose time was over."`
	EvictedByDelete     uint64 `help:"Entries that Delete, Invalidate or Clear removed."`
	EvictedByDependency uint64 `help:"Entries that left with a tag or with another key."`
	TooLarge            uint64 `help:"Values that exceeded the capacity and were not kept."`

	Entries     int           `help:"Entries in the cache, as Len counts them."`
	Bytes       int64         `help:"The used part of MaxBytes. It is 0 without MaxBytes."`
	Dirty       int           `help:"Writes that the store lacks."`
	OldestDirty time.Duration `help:"Age of the oldest write that the store lacks."`
	StoreErrors uint64        `help:"Writes to the Backing that failed."`
}

// Metrics returns the current counters.
func (c *Cache[K, V]) Metrics() Metrics {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.metrics
	m.Misses, m.Entries = c.misses.Load(), c.table.count
	for i := range c.stripes {
		m.Hits += c.stripes[i].hits.Load()
	}
	if c.cfg.MaxBytes > 0 {
		m.Bytes = c.policy.Weight()
	}
	if c.behind != nil {
		m.Dirty, m.OldestDirty = len(c.behind.queue), c.behind.age()
	}
	return m
}

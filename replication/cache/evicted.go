package cache

import (
	"fmt"

	"github.com/coterie-go/coterie/internal/catch"
)

// Cause says why a value has left the cache.
type Cause uint8

// The causes. Each but Replaced has a counter in [Metrics].
const (
	BySize       Cause = iota // the value made room for others
	ByExpiry                  // its time was over, including Config.Stale
	ByDelete                  // Delete, Invalidate, Clear or Close removed it, or a write or load that kept no new value
	ByDependency              // it left with a tag or with another key
	Replaced                  // a Set or a load stored a new value for its key
)

// String returns "size", "expiry", "delete", "dependency" or "replaced".
func (c Cause) String() string {
	if c > Replaced {
		return fmt.Sprintf("cause(%d)", uint8(c))
	}
	return [...]string{"size", "expiry", "delete", "dependency", "replaced"}[c]
}

// eviction is a call of Config.OnEvict that waits for the release of the lock.
type eviction[K comparable, V any] struct {
	entry *entry[K, V]
	cause Cause
}

// noteEviction counts an entry that leaves. The caller holds the lock, and calls reportEvictions after releasing it.
func (c *Cache[K, V]) noteEviction(e *entry[K, V], cause Cause) {
	switch cause {
	case BySize:
		c.metrics.EvictedBySize++
	case ByExpiry:
		c.metrics.EvictedByExpiry++
	case ByDelete:
		c.metrics.EvictedByDelete++
	case ByDependency:
		c.metrics.EvictedByDependency++
	case Replaced:
	}
	if c.cfg.OnEvict != nil && !e.Absent {
		c.evictions = append(c.evictions, eviction[K, V]{e, cause})
	}
}

// reportEvictions calls Config.OnEvict without a lock. The goroutine that caused the evictions does this work, so a slow
// callback slows the writers and no queue grows.
func (c *Cache[K, V]) reportEvictions() {
	if c.cfg.OnEvict == nil {
		return
	}
	c.mu.Lock()
	evictions := c.evictions
	if c.evictions = nil; len(evictions) > 0 {
		c.reporting++
		defer c.reported()
	}
	c.mu.Unlock()
	for _, e := range evictions {
		catch.Run(func() error {
			defer c.overdue.Begin("OnEvict", e.entry.Item.key, 0).End()
			c.cfg.OnEvict(e.entry.Item.key, e.entry.Item.value, e.cause)
			return nil
		}, func(err error) {
			if err != nil && c.warnings.Due("OnEvict") {
				c.cfg.Log.Warn("cache: Config.OnEvict failed", "err", err)
			}
		})
	}
}

func (c *Cache[K, V]) reported() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reporting--
	c.quiet.Broadcast()
}

// awaitReports waits until no goroutine runs Config.OnEvict.
func (c *Cache[K, V]) awaitReports() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.reporting > 0 {
		c.quiet.Wait()
	}
}

package cache

import (
	"cmp"
	"math"
	"math/rand/v2"
	"time"
)

const (
	never      = time.Duration(math.MaxInt64)
	sweepDelay = 100 * time.Millisecond // lets one sweep remove many entries
	sweepBatch = 1024                   // entries under one lock
)

func (c *Cache[K, V]) now() time.Duration { return time.Since(c.start) }

// after adds a duration to a time without overflow.
func after(at, d time.Duration) time.Duration {
	if d > 0 && at > never-d {
		return never
	}
	return at + d
}

// end returns the time until which an entry may be served to a reader that accepts the given staleness.
func (c *Cache[K, V]) end(e *entry[K, V], stale time.Duration) time.Duration {
	end := e.Item.expires
	if !e.Absent {
		end = after(end, stale)
	}
	if c.cfg.IdleTTL > 0 {
		end = min(end, after(time.Duration(e.Item.used.Load()), c.cfg.IdleTTL))
	}
	return end
}

// use reports whether an entry may be served, and records the access.
func (c *Cache[K, V]) use(e *entry[K, V], stale time.Duration) bool {
	now := c.now()
	if now >= c.end(e, stale) {
		return false
	}
	if c.cfg.IdleTTL > 0 {
		e.Item.used.Store(int64(now))
	}
	return true
}

// schedule sets the times of a new entry. The caller holds the lock.
func (c *Cache[K, V]) schedule(e *entry[K, V], options Options[K]) {
	switch ttl := cmp.Or(options.TTL, c.cfg.TTL); {
	case !options.ExpiresAt.IsZero():
		e.Item.expires = after(c.now(), time.Until(options.ExpiresAt))
	case ttl != 0:
		e.Item.expires = after(after(c.now(), ttl), time.Duration(rand.Float64()*c.cfg.Jitter*float64(ttl)))
	default:
		e.Item.expires = never
	}
	if c.cfg.IdleTTL > 0 {
		e.Item.used.Store(int64(c.now()))
	}
	if end := c.end(e, c.cfg.Stale); end != never {
		c.expiry.Set(e, end)
		c.sweepBy(after(max(end, 0), sweepDelay))
	}
}

func (c *Cache[K, V]) sweepBy(at time.Duration) {
	if at >= c.sweepAt || c.closed {
		return
	}
	c.sweepAt = at
	if c.sweeper == nil {
		c.sweeper = time.AfterFunc(at-c.now(), c.sweep)
	} else {
		c.sweeper.Reset(at - c.now())
	}
}

// sweep frees expired entries. Readers check the time themselves and do not rely on it.
func (c *Cache[K, V]) sweep() {
	defer c.reportEvictions()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.applyHits() // the stripes must not keep expired values alive
	c.sweepAt = never
	now := c.now()
	for range sweepBatch {
		switch e, at := c.expiry.First(); {
		case e == nil:
			return
		case at > now:
			c.sweepBy(after(at, sweepDelay))
			return
		case c.end(e, c.cfg.Stale) > now:
			c.expiry.Set(e, c.end(e, c.cfg.Stale))
		default:
			c.evict(e, ByExpiry)
		}
	}
	c.sweepBy(now)
}

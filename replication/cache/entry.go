package cache

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/replication/cache/internal/evict"
)

// The methods of this file need the lock of the cache, except valueOf.

// item is the part of an entry that readers use without a lock. A new value gets a new entry.
type item[K comparable, V any] struct {
	key     K
	value   V // zero if Config.Local holds the value
	expires time.Duration
	used    atomic.Int64 // time of the last access, with Config.IdleTTL
}

type entry[K comparable, V any] = evict.Node[item[K, V]]

// update is the new state of a key, from a load or a write. It holds the results of the user's functions, which must not
// run under the lock.
type update[K comparable, V any] struct {
	key     K
	value   V
	absent  bool
	weight  int64
	options Options[K]
}

func (c *Cache[K, V]) valueOf(e *entry[K, V]) (V, bool) {
	if c.cfg.Local == nil || e.Absent {
		return e.Item.value, true
	}
	return c.cfg.Local.Get(e.Item.key)
}

// put replaces the entry of a key. If the new entry cannot be kept, the old entry leaves too, and put returns false.
func (c *Cache[K, V]) put(u *update[K, V]) bool {
	c.applyHits()
	hash := c.hash(u.key)
	old := c.table.get(u.key, hash)
	if !c.policy.Fits(u.weight, u.absent) || u.absent && c.cfg.NotFoundTTL == 0 {
		if !u.absent {
			c.metrics.TooLarge++
		}
		c.remove(old, ByDelete)
		return false
	}
	e := &entry[K, V]{Hash: hash, Weight: uint32(u.weight), Absent: u.absent}
	e.Item.key = u.key
	if c.cfg.Local == nil {
		e.Item.value = u.value
	} else {
		c.writeLocal(u.key, u.value, u.absent)
	}
	c.schedule(e, u.options)
	c.links.remove(u.key)
	c.links.add(u.key, u.options.sources())
	if old == nil {
		c.table.add(e)
		c.policy.Add(e)
	} else {
		c.noteEviction(old, Replaced)
		delete(c.failed, u.key)
		c.expiry.Remove(old)
		c.table.replace(old, e)
		c.policy.Replace(old, e)
	}
	if len(u.options.DependsOn) > 0 && c.find(u.key) != e { // the policy evicted a dependency, and e left with it
		c.policy.Remove(e)
	}
	if c.cfg.Local != nil {
		c.prune()
	}
	return true
}

// writeLocal changes Config.Local. A panic there interrupts a write, which may not have removed all outdated entries yet.
// So all entries leave.
func (c *Cache[K, V]) writeLocal(key K, value V, absent bool) {
	returned := false
	defer func() {
		if !returned {
			c.removeAll(c.unlist)
		}
	}()
	if absent {
		c.cfg.Local.Delete(key)
	} else {
		c.cfg.Local.Set(key, value)
	}
	returned = true
}

// remove takes an entry out of the cache and out of Config.Local. The entry may be nil.
func (c *Cache[K, V]) remove(e *entry[K, V], cause Cause) {
	if e == nil {
		return
	}
	c.unlist(e, cause)
	if c.cfg.Local != nil {
		c.writeLocal(e.Item.key, *new(V), true)
	}
}

// unlist takes an entry out of all indexes, and counts the cause.
func (c *Cache[K, V]) unlist(e *entry[K, V], cause Cause) {
	c.noteEviction(e, cause)
	c.table.remove(e)
	c.policy.Remove(e)
	c.expiry.Remove(e)
	delete(c.failed, e.Item.key)
	c.links.remove(e.Item.key)
}

// evict removes an entry whose value has not changed. If the entry is in the middle of a chain of dependencies, its
// dependents leave too. A later Delete could not find them any more.
func (c *Cache[K, V]) evict(e *entry[K, V], cause Cause) {
	linked := len(c.links.sources[e.Item.key]) > 0
	c.remove(e, cause)
	if linked {
		c.removeDependents(source[K]{key: e.Item.key})
	}
}

// prune removes the entries whose values Config.Local has evicted. It looks when their number has doubled, so the work for
// each write is constant on average.
func (c *Cache[K, V]) prune() {
	c.policy.TrimAbsent(cmp.Or(c.cfg.MaxBytes, int64(c.cfg.MaxEntries), int64(c.pruneAt/2), minPrune/2) / 10)
	if c.table.count < c.pruneAt {
		return
	}
	kept := make(map[K]bool, c.pruneAt/2)
	for key := range c.cfg.Local.Range {
		kept[key] = true
	}
	for e := range c.table.all {
		if !e.Absent && !kept[e.Item.key] && c.find(e.Item.key) == e {
			c.evict(e, BySize)
		}
	}
	c.pruneAt = max(2*c.table.count, minPrune)
}

const minPrune = 200

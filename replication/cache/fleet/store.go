package fleet

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/deadline"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/replication/cache/internal/evict"
)

// The bookkeeping that counts against MaxBytes.
const (
	entryBytes = 200
	tagBytes   = 64
)

// item is a value at its home, or a copy.
type item struct {
	key     string
	value   []byte
	tags    []string
	version uint64
	expires time.Time // end of the TTL at the home, and of the lease elsewhere
	absent  bool
	leased  bool  // a copy from another node
	unread  uint8 // updates since the last hit

	failures int       // renewals of this stale value that have failed
	renewAt  time.Time // no renewal begins earlier
}

type entry = evict.Node[item]

func (i *item) result() ([]byte, error) {
	if i.absent {
		return nil, cache.ErrNotFound
	}
	return i.value, nil
}

func (i *item) weight() int64 {
	weight := int64(entryBytes + len(i.key) + len(i.value))
	for _, tag := range i.tags {
		weight += int64(tagBytes + len(tag))
	}
	return weight
}

// offer is put for a loaded value or a copy, which the policy may refuse if it is large and cold.
func (c *Core) offer(it item) {
	if weight := it.weight(); it.absent || c.entries[it.key] != nil || !c.policy.Fits(weight, false) ||
		c.policy.Admits(uint32(hashring.Hash(it.key)), weight) {
		c.put(it)
	} else {
		c.metrics.EvictedBySize++
	}
}

// put replaces the entry of a key. If the item is too large, the key has no entry afterwards.
func (c *Core) put(it item) {
	weight := it.weight()
	if !c.policy.Fits(weight, it.absent) {
		c.metrics.TooLarge++
		c.remove(it.key, &c.metrics.EvictedBySize)
		return
	}
	e := &entry{Item: it, Hash: uint32(hashring.Hash(it.key)), Weight: uint32(weight), Absent: it.absent}
	if old := c.entries[it.key]; old != nil {
		c.unindex(old)
		c.policy.Replace(old, e)
	} else {
		c.policy.Add(e)
	}
	c.entries[it.key] = e
	for _, tag := range it.tags {
		if c.tagged[tag] == nil {
			c.tagged[tag] = map[string]struct{}{}
		}
		c.tagged[tag][it.key] = struct{}{}
	}
	if c.start.IsZero() {
		c.start = c.now
	}
	c.expiry.Set(e, it.expires.Sub(c.start)+c.retention(&it))
}

// retention returns how long an expired item stays, as a stale value or for its version.
func (c *Core) retention(it *item) time.Duration {
	switch {
	case c.timed():
		return c.cfg.TTL
	case it.leased && c.cfg.FallbackAfter > 0:
		return max(10*c.cfg.Lease, c.cfg.Stale)
	case it.leased:
		return 10 * c.cfg.Lease
	}
	return c.cfg.Stale
}

func (c *Core) remove(key string, cause *uint64) {
	if e := c.entries[key]; e != nil {
		*cause++
		c.policy.Remove(e)
		c.unindex(e)
	}
}

func (c *Core) unindex(e *entry) {
	delete(c.entries, e.Item.key)
	c.expiry.Remove(e)
	for _, tag := range e.Item.tags {
		if delete(c.tagged[tag], e.Item.key); len(c.tagged[tag]) == 0 {
			delete(c.tagged, tag)
		}
	}
}

func (c *Core) expire() {
	for e, at := c.expiry.First(); e != nil && at <= c.now.Sub(c.start); e, at = c.expiry.First() {
		c.remove(e.Item.key, &c.metrics.EvictedByExpiry)
	}
}

// valid returns the entry of a key if this node may serve it, or nil.
func (c *Core) valid(key string) *entry {
	e := c.entries[key]
	if e == nil || deadline.Passed(c.now, e.Item.expires) || !e.Item.leased && !c.serving() {
		return nil
	}
	return e
}

// validUntil returns the time until which this node could serve an item.
func (c *Core) validUntil(it *item) time.Time {
	if !it.leased && !c.timed() && c.termEnd.Before(it.expires) {
		return c.termEnd
	}
	return it.expires
}

// Lookup answers a Get from this node's memory. It has no effects, so no Ready needs to follow. If ok is false, call
// [Core.Get].
func (c *Core) Lookup(now time.Time, key string) (r Result, ok bool) {
	c.now = now
	e := c.valid(key)
	if e == nil {
		return r, false
	}
	c.metrics.Hits++
	c.policy.Touch(e)
	e.Item.unread = 0
	r.Value, r.Err = e.Item.result()
	return r, true
}

// State is the state of one node's copy of a key. The owner of a key is always its home.
type State uint8

// The states. Timed has no directory, so it knows only Invalid and Shared.
const (
	Invalid   State = iota // the node has no copy that it may serve
	Shared                 // other nodes may have the same value
	Exclusive              // the home has the only copy, so a write recalls nothing
	Modified               // the home has the only copy, and is writing it to the store
)

// String returns "invalid", "shared", "exclusive" or "modified".
func (s State) String() string {
	if s > Modified {
		return fmt.Sprintf("state(%d)", uint8(s))
	}
	return [...]string{"invalid", "shared", "exclusive", "modified"}[s]
}

// State returns the state of this node's copy of a key.
func (c *Core) State(now time.Time, key string) State {
	c.now = now
	if l := c.lines[key]; l != nil && l.job != nil && l.job.write != nil && !c.timed() && c.serving() {
		return Modified
	}
	switch e := c.valid(key); {
	case e == nil:
		return Invalid
	case e.Item.leased, c.timed(), slices.ContainsFunc(c.directory.sharers[key], func(s sharer) bool { return now.Before(s.until) }):
		return Shared
	}
	return Exclusive
}

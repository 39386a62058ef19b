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
	return slices.Clip(i.value), nil // all reads share the value
}

func (i *item) weight() int64 {
	weight := int64(entryBytes + len(i.key) + len(i.value))
	for _, tag := range i.tags {
		weight += int64(tagBytes + len(tag))
	}
	return weight
}

// store holds a node's values and copies. Each entry is in policy, in expiry, and in tagged under each of its tags.
type store struct {
	entries map[string]*entry
	policy  *evict.Policy[item]
	expiry  evict.Expiry[item]
	start   time.Time                      // the origin of the times in expiry
	tagged  map[string]map[string]struct{} // the keys of each tag
}

// put replaces the entry of a key by an item that fits the policy. The entry stays for retention after the item has expired.
func (s *store) put(now time.Time, it item, weight int64, retention time.Duration) {
	e := &entry{Item: it, Hash: uint32(hashring.Hash(it.key)), Weight: uint32(weight), Absent: it.absent}
	if old := s.entries[it.key]; old != nil {
		s.unindex(old)
		s.policy.Replace(old, e)
	} else {
		s.policy.Add(e)
	}
	s.entries[it.key] = e
	for _, tag := range it.tags {
		if s.tagged[tag] == nil {
			s.tagged[tag] = map[string]struct{}{}
		}
		s.tagged[tag][it.key] = struct{}{}
	}
	if s.start.IsZero() {
		s.start = now
	}
	s.expiry.Set(e, it.expires.Sub(s.start)+retention)
}

// remove removes the entry of a key, if there is one, and counts it in cause.
func (s *store) remove(key string, cause *uint64) {
	if e := s.entries[key]; e != nil {
		*cause++
		s.policy.Remove(e)
		s.unindex(e)
	}
}

func (s *store) unindex(e *entry) {
	delete(s.entries, e.Item.key)
	s.expiry.Remove(e)
	for _, tag := range e.Item.tags {
		if delete(s.tagged[tag], e.Item.key); len(s.tagged[tag]) == 0 {
			delete(s.tagged, tag)
		}
	}
}

// expire removes the entries whose retention is over, and counts them in cause.
func (s *store) expire(now time.Time, cause *uint64) {
	for e, at := s.expiry.First(); e != nil && at <= now.Sub(s.start); e, at = s.expiry.First() {
		s.remove(e.Item.key, cause)
	}
}

// offer is put for a loaded value or a copy, which the policy may reject if it is large and cold.
func (c *Core) offer(it item) {
	if weight := it.weight(); it.absent || c.store.entries[it.key] != nil || !c.store.policy.Fits(weight, false) ||
		c.store.policy.Admits(uint32(hashring.Hash(it.key)), weight) {
		c.put(it)
	} else {
		c.metrics.EvictedBySize++
	}
}

// put replaces the entry of a key. If the item is too large, the key has no entry afterwards.
func (c *Core) put(it item) {
	weight := it.weight()
	if !c.store.policy.Fits(weight, it.absent) {
		c.metrics.TooLarge++
		c.store.remove(it.key, &c.metrics.EvictedBySize)
		return
	}
	c.store.put(c.now, it, weight, c.retention(&it))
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

// valid returns the entry of a key if this node may serve it, or nil.
func (c *Core) valid(key string) *entry {
	e := c.store.entries[key]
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
	c.store.policy.Touch(e)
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

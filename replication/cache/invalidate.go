package cache

import (
	"hash/maphash"
	"slices"

	"github.com/coterie-go/coterie/replication/cache/internal/changes"
)

// source is a tag or a key on which entries depend.
type source[K comparable] struct {
	key   K
	tag   string
	isTag bool
}

func (o *Options[K]) sources() (all []source[K]) {
	for _, tag := range o.Tags {
		all = append(all, source[K]{tag: tag, isTag: true})
	}
	for _, key := range o.DependsOn {
		if checkKey(key) == nil {
			all = append(all, source[K]{key: key})
		}
	}
	return all
}

// links is the graph of tags and dependencies, in both directions. The zero value is empty.
type links[K comparable] struct {
	sources    map[K][]source[K]
	dependents map[source[K]]map[K]struct{}
}

func (l *links[K]) add(key K, sources []source[K]) {
	if len(sources) == 0 {
		return
	}
	if l.sources == nil {
		l.sources, l.dependents = map[K][]source[K]{}, map[source[K]]map[K]struct{}{}
	}
	l.sources[key] = sources
	for _, s := range sources {
		if l.dependents[s] == nil {
			l.dependents[s] = map[K]struct{}{}
		}
		l.dependents[s][key] = struct{}{}
	}
}

func (l *links[K]) remove(key K) {
	for _, s := range l.sources[key] {
		if delete(l.dependents[s], key); len(l.dependents[s]) == 0 {
			delete(l.dependents, s)
		}
	}
	if delete(l.sources, key); len(l.sources) == 0 {
		*l = links[K]{}
	}
}

// history numbers the changes of tags and keys. Each kind has its own log, so that many writes do not crowd out the tags.
type history struct {
	count      uint64
	tags, keys changes.Log
}

func (h *history) addAll() {
	h.count++
	h.tags.AddAll(h.count)
	h.keys.AddAll(h.count)
}

func (c *Cache[K, V]) logOf(s source[K]) (log *changes.Log, hash uint64) {
	if s.isTag {
		return &c.changes.tags, maphash.String(c.seed, s.tag)
	}
	return &c.changes.keys, maphash.Comparable(c.seed, s.key)
}

// noteChange records a change. Only writes to the store, and loads with Config.Options, will ask for the details.
func (c *Cache[K, V]) noteChange(s source[K]) {
	if len(c.storing) == 0 && (len(c.loads) == 0 || c.cfg.Options == nil) {
		c.changes.addAll()
		return
	}
	c.changes.count++
	log, hash := c.logOf(s)
	log.Add(hash, c.changes.count, c.oldestStart)
}

// oldestStart returns the count of changes at the start of the oldest load or write in progress.
func (c *Cache[K, V]) oldestStart() uint64 {
	oldest := c.changes.count
	for _, l := range c.loads {
		oldest = min(oldest, l.batch.began)
	}
	for _, w := range c.storing {
		oldest = min(oldest, w.began)
	}
	return oldest
}

// changedSince reports whether one of the sources may have changed after the given count.
func (c *Cache[K, V]) changedSince(count uint64, sources []source[K]) bool {
	return slices.ContainsFunc(sources, func(s source[K]) bool {
		log, hash := c.logOf(s)
		return log.Since(count, hash)
	})
}

// Invalidate removes a key and its dependents from the cache. It does not change the store, and a dirty value stays.
func (c *Cache[K, V]) Invalidate(key K) {
	defer c.reportEvictions()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.apply(&update[K, V]{key: key, absent: true})
}

// DeleteTag removes the entries with a tag, and their dependents, as Invalidate does.
func (c *Cache[K, V]) DeleteTag(tag string) {
	defer c.reportEvictions()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeDependents(source[K]{tag: tag, isTag: true})
}

// Clear removes all entries, as Invalidate does.
func (c *Cache[K, V]) Clear() {
	defer c.reportEvictions()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeAll(c.remove)
}

// removeAll outdates all loads and writes in progress, and passes each entry to remove. The caller holds the lock.
func (c *Cache[K, V]) removeAll(remove func(*entry[K, V], Cause)) {
	c.applyHits()
	for key := range c.loads {
		c.outdateLoad(key)
	}
	c.changes.addAll()
	for e := range c.table.all {
		remove(e, ByDelete)
	}
}

// removeDependents removes the entries that depend on a source, directly or through other entries. An entry leaves with its
// links, so a cycle ends. The caller holds the lock.
func (c *Cache[K, V]) removeDependents(first source[K]) {
	for stack := []source[K]{first}; len(stack) > 0; {
		s := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		for key := range c.links.dependents[s] {
			c.outdateLoad(key)
			c.remove(c.find(key), ByDependency)
			stack = append(stack, source[K]{key: key})
		}
		c.noteChange(s)
	}
}

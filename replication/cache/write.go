package cache

import (
	"context"
	"fmt"

	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/notice"
)

// Set writes a value as Config.Write says, and removes the dependents of the key. A value larger than the capacity is not
// an error: it reaches the store, and the cache does not keep it.
//
// If the store of [Through] or [Around] fails, the key leaves the cache. At the bounds of [Behind], Set waits for the store.
// If that store fails, Set returns coterie.ErrOverloaded and changes nothing.
func (c *Cache[K, V]) Set(ctx context.Context, key K, value V) error {
	return c.SetWith(ctx, key, value, c.cfg.options(key, value))
}

// SetWith is Set with the given options in place of Config.Options.
func (c *Cache[K, V]) SetWith(ctx context.Context, key K, value V, options Options[K]) error {
	if options.TTL < 0 {
		return fmt.Errorf("cache: Options.TTL is %v; it must not be negative", options.TTL)
	}
	return c.write(ctx, update[K, V]{key: key, value: value, options: options, weight: c.cfg.weigh(key, value, false)})
}

// Delete removes a key and its dependents from the cache. In each write mode but [Aside] it also deletes the key, and only
// the key, from the store. It fails as Set does.
func (c *Cache[K, V]) Delete(ctx context.Context, key K) error {
	return c.write(ctx, update[K, V]{key: key, absent: true})
}

func (c *Cache[K, V]) write(ctx context.Context, u update[K, V]) error {
	if err := checkKey(u.key); err != nil {
		return err
	}
	defer c.reportEvictions()
	if c.behind != nil {
		return c.behind.write(ctx, &dirty[K, V]{update: u})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.storing[u.key] != nil { // the cache and the store must see the writes of a key in the same order
		if err := c.waitUnlocked(ctx, c.storing[u.key].done); err != nil {
			return err
		}
	}
	switch {
	case c.closed:
		return errClosed
	case c.cfg.Write != Aside:
		return c.writeThrough(ctx, u)
	}
	c.apply(&u)
	return nil
}

// apply makes a write visible. The caller holds the lock.
func (c *Cache[K, V]) apply(u *update[K, V]) {
	c.outdateLoad(u.key)
	c.removeDependents(source[K]{key: u.key})
	if u.absent {
		c.remove(c.find(u.key), ByDelete)
	} else {
		c.put(u)
	}
}

// storeCall is a write of Through or Around in progress.
type storeCall struct {
	done  chan struct{}
	began uint64 // count of changes
}

// writeThrough releases the caller's lock while the store works.
func (c *Cache[K, V]) writeThrough(ctx context.Context, u update[K, V]) (err error) {
	done, began := make(chan struct{}), c.changes.count
	c.storing[u.key] = &storeCall{done, began}
	c.running.Add(1)
	defer c.running.Done()
	c.mu.Unlock()
	catch.Run(func() error { return c.store(ctx, []*update[K, V]{&u}) }, func(failure error) {
		c.mu.Lock()
		if failure != nil {
			c.metrics.StoreErrors++
			err = fmt.Errorf("cache: write to the store: %w", failure)
		}
		if err != nil || c.cfg.Write == Around || c.changedSince(began, append(u.options.sources(), source[K]{key: u.key})) {
			u.absent = true
		}
		delete(c.storing, u.key)
		close(done)
		c.apply(&u)
	})
	return err
}

// store sends writes of different keys to the Backing.
func (c *Cache[K, V]) store(ctx context.Context, updates []*update[K, V]) error {
	values := make(map[K]V, len(updates))
	var deleted []K
	var stored K // one key of values, for the log
	for _, u := range updates {
		if u.absent {
			deleted = append(deleted, u.key)
		} else {
			values[u.key] = u.value
			stored = u.key
		}
	}
	if len(values) > 0 {
		if err := c.storeValues(ctx, values, stored); err != nil {
			return err
		}
	}
	if len(deleted) > 0 {
		defer c.overdue.Begin("Delete", deleted[0], notice.TimeLeft(ctx)).End()
		return c.cfg.Backing.Delete(ctx, deleted)
	}
	return nil
}

func (c *Cache[K, V]) storeValues(ctx context.Context, values map[K]V, logged K) error {
	defer c.overdue.Begin("Store", logged, notice.TimeLeft(ctx)).End()
	return c.cfg.Backing.Store(ctx, values)
}

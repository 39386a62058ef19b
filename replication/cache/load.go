package cache

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/catch"
)

const (
	current     = math.MaxUint64 // load.validThrough while nothing has changed
	maxRenewals = 1024           // no renewal of a stale value starts beyond this number of loads

	// The pauses after the failed renewals of a stale value.
	firstRetry   = 100 * time.Millisecond
	longestRetry = 10 * time.Second
)

// load is the load of one key. It stays in Cache.loads until the user's function has returned, even if it is outdated.
// One critical section stores the value and removes the load, so no Get finds neither.
type load[K comparable, V any] struct {
	update[K, V]
	batch *batch[K, V]
	// validThrough is the count of changes before the load became outdated. Only reads that began by then take its result.
	validThrough uint64
}

// batch is one call of Config.Load or Backing.Load.
type batch[K comparable, V any] struct {
	loads    []*load[K, V]
	began    uint64 // count of changes
	waiters  int
	repeated bool // a waiter has already waited for another load
	aborted  bool
	ended    bool
	cancel   context.CancelFunc
	done     chan struct{}
	err      error
}

func (b *batch[K, V]) abort() {
	if !b.ended {
		b.aborted = true
		b.cancel()
	}
}

// read is one key of a Get or GetMany.
type read[K comparable, V any] struct {
	key             K
	value           V
	found, answered bool
	stale           bool        // the last join has answered with a stale value
	load            *load[K, V] // for which the read waits
}

// checkKey rejects a key with a NaN, which no map could find or remove again.
func checkKey[K comparable](key K) error {
	if same := key; same != key {
		return fmt.Errorf("cache: the key %v is not equal to itself", key)
	}
	return nil
}

// fetch answers reads that found no fresh entry.
func (c *Cache[K, V]) fetch(ctx context.Context, reads []read[K, V]) error {
	for i := range reads {
		if err := checkKey(reads[i].key); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	began := c.changes.count
	for repeated := false; slices.ContainsFunc(reads, func(r read[K, V]) bool { return !r.answered }); repeated = true {
		if c.closed {
			return errClosed
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		c.join(ctx, reads, began, repeated)
		if err := c.await(ctx, reads, began); err != nil {
			return err
		}
	}
	return nil
}

// join answers each open read from the cache, or attaches the read to a load.
func (c *Cache[K, V]) join(ctx context.Context, reads []read[K, V], began uint64, repeated bool) {
	for i := range reads { // before the first newLoad, because a panic of Config.Local would leave that load without a batch
		r := &reads[i]
		r.stale = !r.answered && !c.readFresh(r) && c.readStale(r)
	}
	var missing, stale []*load[K, V]
	for i := range reads {
		r := &reads[i]
		if r.stale && c.loads[r.key] == nil && len(c.loads) < maxRenewals && c.now() >= c.failed[r.key].retryAt {
			stale = append(stale, c.newLoad(r.key))
		}
		if r.answered {
			continue
		}
		if !repeated {
			c.misses.Add(1)
		}
		switch r.load = c.loads[r.key]; {
		case !c.cfg.loads():
			r.answered = true
		case r.load == nil:
			r.load = c.newLoad(r.key)
			missing = append(missing, r.load)
		case r.load.validThrough < began && !r.load.batch.repeated: // a stream of writes must not abort every load
			r.load.batch.abort()
		}
	}
	c.launch(ctx, missing, false)
	c.launch(ctx, stale, true)
	for i := range reads {
		if l := reads[i].load; l != nil {
			l.batch.waiters++
			l.batch.repeated = l.batch.repeated || repeated
		}
	}
}

func (c *Cache[K, V]) readFresh(r *read[K, V]) bool {
	if e, value := c.hit(r.key); e != nil {
		r.value, r.found, r.answered = value, !e.Absent, true
	} else if c.behind != nil && c.behind.newest[r.key] != nil {
		w := c.behind.newest[r.key]
		r.value, r.found, r.answered = w.value, !w.absent, true
		c.metrics.Hits++
	}
	return r.answered
}

func (c *Cache[K, V]) readStale(r *read[K, V]) bool {
	if e := c.find(r.key); e != nil && c.cfg.Stale > 0 && !e.Absent && c.use(e, c.cfg.Stale) {
		if r.value, r.found = c.valueOf(e); r.found {
			r.answered = true
			c.policy.Touch(e)
			c.metrics.StaleAnswers++
		}
	}
	return r.answered
}

// await waits for the loads of the reads, and releases the lock meanwhile. A read stays open if its load is too old for it.
func (c *Cache[K, V]) await(ctx context.Context, reads []read[K, V], began uint64) (err error) {
	for i := range reads {
		r, l := &reads[i], reads[i].load
		if l == nil {
			continue
		}
		r.load = nil
		if err == nil && !l.batch.ended {
			err = c.waitUnlocked(ctx, l.batch.done)
		}
		if l.batch.waiters--; l.batch.waiters == 0 {
			l.batch.abort()
		}
		switch {
		case err != nil, l.validThrough < began:
		case l.batch.err == nil:
			r.value, r.found, r.answered = l.value, !l.absent, true
		case !l.batch.aborted:
			err = fmt.Errorf("cache: load: %w", l.batch.err)
		}
	}
	return err
}

// waitUnlocked releases the lock until done is closed or ctx is done.
func (c *Cache[K, V]) waitUnlocked(ctx context.Context, done <-chan struct{}) error {
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *Cache[K, V]) newLoad(key K) *load[K, V] {
	l := &load[K, V]{update: update[K, V]{key: key}, validThrough: current}
	c.loads[key] = l
	return l
}

// outdateLoad keeps a running load from storing its value. The caller counts the change afterwards.
func (c *Cache[K, V]) outdateLoad(key K) {
	if l := c.loads[key]; l != nil {
		l.validThrough = min(l.validThrough, c.changes.count)
	}
}

// launch starts loads. Their context has the values of the caller's context, but not its end. The cache itself waits for a
// renewal. A hot key always has a waiter, so only the timeout ends its hung load.
func (c *Cache[K, V]) launch(caller context.Context, loads []*load[K, V], renewal bool) {
	size := c.cfg.BatchSize
	if c.cfg.Load != nil {
		size = 1
	}
	for part := range slices.Chunk(loads, size) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(caller), c.cfg.LoadTimeout)
		b := &batch[K, V]{loads: part, began: c.changes.count, cancel: cancel, done: make(chan struct{})}
		for _, l := range part {
			l.batch = b
		}
		if renewal {
			b.waiters++
		}
		c.running.Go(func() {
			defer c.reportEvictions()
			defer cancel()
			start := c.now()
			catch.Run(func() error { return c.call(ctx, part) }, func(err error) {
				if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
					err = fmt.Errorf("no result within Config.LoadTimeout of %v: %w", c.cfg.LoadTimeout, err)
				}
				c.warnOfLoad(ctx, renewal, err)
				c.finish(b, c.now()-start, err)
			})
		})
	}
}

// warnOfLoad logs a failure that may reach no caller: of a renewal, or a panic after the last caller has left.
func (c *Cache[K, V]) warnOfLoad(ctx context.Context, renewal bool, err error) {
	switch _, panicked := catch.Panicked(err); {
	case panicked:
		if c.warnings.Due("panic of a load") {
			c.cfg.Log.Error("cache: a load panicked", "err", err)
		}
	case err != nil && renewal && !errors.Is(ctx.Err(), context.Canceled) && c.warnings.Due("renewal"):
		c.cfg.Log.Warn("cache: a renewal failed, so readers get the stale value", "err", err)
	}
}

// call runs the user's functions, without the lock.
func (c *Cache[K, V]) call(ctx context.Context, loads []*load[K, V]) error {
	defer c.overdue.Begin("Load", loads[0].key, c.cfg.LoadTimeout).End()
	if c.cfg.Load != nil {
		value, err := c.cfg.Load(ctx, loads[0].key)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
		c.fill(loads[0], value, err == nil)
		return nil
	}
	keys := make([]K, len(loads))
	for i, l := range loads {
		keys[i] = l.key
	}
	values, err := c.cfg.Backing.Load(ctx, keys)
	if err != nil {
		return err
	}
	for _, l := range loads {
		value, found := values[l.key]
		c.fill(l, value, found)
	}
	return nil
}

func (c *Cache[K, V]) fill(l *load[K, V], value V, found bool) {
	if found {
		l.value, l.options = value, c.cfg.options(l.key, value)
	} else {
		l.absent, l.options.TTL = true, c.cfg.NotFoundTTL
	}
	l.weight = c.cfg.weigh(l.key, value, l.absent)
}

func (c *Cache[K, V]) finish(b *batch[K, V], took time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range b.loads {
		delete(c.loads, l.key)
		c.metrics.Loads++
		c.metrics.LoadTime += took
		if err != nil {
			c.metrics.LoadErrors++
			c.delayRenewal(l)
		} else {
			c.keep(l)
		}
	}
	b.err, b.ended = err, true
	close(b.done)
}

// failure is the state of a stale entry whose renewals fail. It leaves with the entry.
type failure struct {
	count   int
	retryAt time.Duration
}

// delayRenewal keeps the readers of a stale value from passing all their traffic to a failing source.
func (c *Cache[K, V]) delayRenewal(l *load[K, V]) {
	if c.cfg.Stale > 0 && l.validThrough == current && c.find(l.key) != nil {
		earlier := c.failed[l.key].count
		c.failed[l.key] = failure{earlier + 1, c.now() + backoff.Policy{First: firstRetry, Longest: longestRetry}.Pause(earlier)}
	}
}

// keep stores the result of a load, unless the key, a tag or a dependency has changed meanwhile. If links get lost on the
// way, the dependents of the key leave, as in evict.
func (c *Cache[K, V]) keep(l *load[K, V]) {
	sources, self := l.options.sources(), source[K]{key: l.key}
	if c.changedSince(l.batch.began, sources) {
		l.validThrough = l.batch.began
	}
	if old := c.links.sources[l.key]; l.validThrough == current && old != nil && !slices.Equal(old, sources) {
		c.removeDependents(self)
	}
	if kept := l.validThrough == current && c.admits(l) && c.put(&l.update); !kept && len(sources) > 0 {
		c.removeDependents(self)
	}
}

// admits reports whether a loaded value may displace other entries. A Set needs no admission, because its writer expects to
// read it.
func (c *Cache[K, V]) admits(l *load[K, V]) bool {
	if l.absent || !c.policy.Fits(l.weight, false) || c.find(l.key) != nil || c.policy.Admits(c.hash(l.key), l.weight) {
		return true
	}
	c.metrics.EvictedBySize++
	return false
}

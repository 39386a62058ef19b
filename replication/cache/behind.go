package cache

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/notice"
)

// dirty is a write that the store lacks.
type dirty[K comparable, V any] struct {
	update[K, V]
	at       time.Duration
	position int64 // number of records before this write
}

// writeBehind queues the writes for the store. Reads look here before they load, so neither eviction nor expiry can hide
// a dirty value. The order of locks is flushing, appending, Cache.mu.
type writeBehind[K comparable, V any] struct {
	cache     *Cache[K, V]
	flushing  *semaphore.Weighted // one batch at a time keeps the writes of a key in order
	appending *semaphore.Weighted // guards the journal, and keeps it in the order of the queue
	wake      chan struct{}
	stop      context.CancelFunc

	// Cache.mu guards these fields.
	queue    []*dirty[K, V]
	newest   map[K]*dirty[K, V]
	weight   int64
	records  int64
	failure  error         // the error of the last batch
	progress chan struct{} // closed and replaced after each batch
}

func (c *Cache[K, V]) startBehind() error {
	b := &writeBehind[K, V]{
		cache: c, flushing: semaphore.NewWeighted(1), appending: semaphore.NewWeighted(1),
		wake: make(chan struct{}, 1), progress: make(chan struct{}), newest: map[K]*dirty[K, V]{},
	}
	if c.cfg.Journal != nil {
		if err := c.cfg.Journal.Replay(b.replay); err != nil {
			return fmt.Errorf("cache: replay of Config.Journal: %w", err)
		}
	}
	ctx, stop := context.WithCancel(context.Background())
	c.behind, b.stop = b, stop
	c.running.Go(func() { b.run(ctx) })
	return nil
}

func (b *writeBehind[K, V]) push(w *dirty[K, V]) {
	w.at, w.position = b.cache.now(), b.records
	b.records++
	b.queue = append(b.queue, w)
	b.newest[w.key] = w
	b.weight += w.weight
}

func (b *writeBehind[K, V]) pop(count int) {
	for _, w := range b.queue[:count] {
		b.weight -= w.weight
		if b.newest[w.key] == w {
			delete(b.newest, w.key)
		}
	}
	clear(b.queue[:count])
	b.queue = b.queue[count:]
}

func (b *writeBehind[K, V]) age() time.Duration {
	if len(b.queue) == 0 {
		return 0
	}
	return b.cache.now() - b.queue[0].at
}

// full reports whether a write of this weight would exceed a bound. With a journal, the age of a write is no risk.
func (b *writeBehind[K, V]) full(weight int64) bool {
	cfg := &b.cache.cfg
	return len(b.queue) >= cfg.MaxDirty || cfg.Journal == nil && b.age() >= cfg.MaxDelay ||
		cfg.MaxBytes > 0 && len(b.queue) > 0 && b.weight+weight > cfg.MaxBytes
}

func (b *writeBehind[K, V]) hurry() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

func (b *writeBehind[K, V]) write(ctx context.Context, w *dirty[K, V]) error {
	record, err := b.encode(w)
	if err != nil {
		return err
	}
	for {
		progress, err := b.tryWrite(ctx, w, record)
		if progress == nil {
			return err
		}
		b.hurry()
		select {
		case <-progress:
		case <-ctx.Done():
			return fmt.Errorf("cache: %w: the store is too slow: %w", coterie.ErrOverloaded, ctx.Err())
		}
	}
}

// tryWrite accepts a write, rejects it, or returns a channel that says when to try again.
func (b *writeBehind[K, V]) tryWrite(ctx context.Context, w *dirty[K, V], record []byte) (<-chan struct{}, error) {
	if err := b.appending.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer b.appending.Release(1)
	c := b.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	switch full := b.full(w.weight); {
	case c.closed:
		return nil, errClosed
	case full && b.failure != nil:
		return nil, fmt.Errorf("cache: %w: %d writes wait for a failing store: %w", coterie.ErrOverloaded, len(b.queue), errkind.HideUnknown(b.failure))
	case full:
		return b.progress, nil
	}
	c.running.Add(1)
	defer c.running.Done()
	if err := b.save(record, 0); err != nil {
		return nil, fmt.Errorf("cache: %w", errkind.Unknown(err))
	}
	b.push(w)
	c.apply(&w.update)
	if len(b.queue) >= c.cfg.BatchSize && b.failure == nil {
		b.hurry()
	}
	return nil, nil
}

// run flushes twice in each MaxDelay, so that a store that keeps pace never makes a writer wait.
func (b *writeBehind[K, V]) run(ctx context.Context) {
	cfg := &b.cache.cfg
	ticker := time.NewTicker(max(cfg.MaxDelay/2, time.Millisecond))
	defer ticker.Stop()
	var panics notice.Limiter
	for failing := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-b.wake:
		}
		// Close does not cancel a batch: a cancelled write could reach the store after a newer write.
		err := b.cache.Flush(context.WithoutCancel(ctx))
		_, panicked := errors.AsType[*catch.PanicError](err)
		newPanic := panicked && panics.Due("") // an outage must not hide a bug
		if newPanic || err != nil && !failing {
			cfg.Log.Warn("cache: writes to the store fail", "err", err)
		} else if err == nil && failing {
			cfg.Log.Info("cache: writes to the store succeed again")
		}
		failing = err != nil
	}
}

// Flush returns when the store has each write that returned before the call. After an error the remaining writes stay dirty.
// Only [Behind] has dirty writes.
func (c *Cache[K, V]) Flush(ctx context.Context) error {
	b := c.behind
	if b == nil {
		return nil
	}
	if err := b.flushing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer b.flushing.Release(1)
	c.mu.Lock()
	writes := slices.Clone(b.queue)
	c.mu.Unlock()
	var err error
	for batch := range slices.Chunk(writes, c.cfg.BatchSize) {
		// The store must get the acknowledged writes even if the disk is full.
		var stored bool
		if stored, err = b.flush(ctx, batch); !stored {
			break
		}
	}
	return err
}

// flush stores the newest write of each key of a batch. If stored is true, an error comes from the journal.
func (b *writeBehind[K, V]) flush(ctx context.Context, batch []*dirty[K, V]) (stored bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, b.cache.cfg.StoreTimeout)
	defer cancel()
	newest := make(map[K]*update[K, V], len(batch))
	for _, w := range batch {
		newest[w.key] = &w.update
	}
	catch.Run(func() error { return b.cache.store(ctx, slices.Collect(maps.Values(newest))) },
		func(failure error) { stored, err = failure == nil, b.flushed(len(batch), failure) })
	return stored, err
}

func (b *writeBehind[K, V]) flushed(count int, failure error) error {
	_ = b.appending.Acquire(context.Background(), 1) // fails only when its context is done
	defer b.appending.Release(1)
	b.cache.mu.Lock()
	defer b.cache.mu.Unlock()
	close(b.progress)
	b.progress, b.failure = make(chan struct{}), failure
	if failure != nil {
		b.cache.metrics.StoreErrors++
		return fmt.Errorf("cache: the store lacks %d writes: %w", len(b.queue), failure)
	}
	b.pop(count)
	return b.checkpoint()
}

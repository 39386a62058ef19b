package shard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
)

// scanRejections makes a scan read the map once, instead of learning it range by range.
const scanRejections = 16

// Router holds a client's map, and learns from rejections. It is safe for concurrent use.
type Router struct {
	read    func(context.Context) (*Map, error)
	reading chan struct{}       // full during a read
	begun   atomic.Uint64       // counts the reads that have begun
	done    uint64              // the number of the last successful read; guarded by reading
	view    atomic.Pointer[Map] // its table may hold the rest of a shard that was replaced in part
	mu      sync.Mutex          // guards the fields below, and changes of view
	whole   *Map                // the last accepted map
	metrics Metrics
}

// Metrics is a snapshot of a Router.
type Metrics struct {
	Epoch   uint64 `metric:"gauge" help:"The highest epoch that the router knows."`
	Learned uint64 `metric:"counter" help:"Rejections that named a newer shard."`
	Ignored uint64 `metric:"counter" help:"Shards in rejections that were malformed, or of another store."`
	Maps    uint64 `metric:"counter" help:"Whole maps that the router has accepted."`
}

// NewRouter returns a router with the map that read returns. It calls read again when a rejection teaches it nothing,
// as with each call to a sealed shard. For a large map, let read return its last result while the stored version is unchanged.
// Give read a timeout of its own, so that an outage of the store does not use up the time of a scan.
func NewRouter(ctx context.Context, read func(context.Context) (*Map, error)) (*Router, error) {
	r := &Router{read: read, reading: make(chan struct{}, 1)}
	if err := r.Refresh(ctx); err != nil {
		return nil, err
	}
	return r, nil
}

// Locate returns the newest known shard of a key.
func (r *Router) Locate(key string) Shard { return *r.view.Load().table.locate(key) }

// Learn takes the shards of a [StaleError], and reports whether the epoch of any key has risen.
// If so, try again at once. If not, call [Router.Refresh]. [Router.Do] does both.
func (r *Router) Learn(shards []Shard) (risen bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if risen = r.learn(shards); risen {
		r.metrics.Learned++
	}
	return risen
}

func (r *Router) learn(shards []Shard) (risen bool) {
	old := r.view.Load()
	next, admitted := &Map{store: old.store, epoch: old.epoch, list: old.list}, []*Shard(nil)
	for _, s := range shards {
		if old.table.locate(cmp.Or(s.Start, cmp.Or(s.Values...))).Ref == s.Ref {
			continue
		}
		if s, err := admit(s, old.list); err == nil && s.Store == old.store {
			admitted, next.epoch = append(admitted, s), max(next.epoch, s.Epoch)
		} else {
			r.metrics.Ignored++
		}
	}
	if admitted != nil {
		next.table, risen = old.table.with(admitted)
	}
	if risen {
		r.metrics.Epoch = next.epoch
		r.view.Store(next)
	}
	return risen
}

// Update takes a whole map, as from a watch. It returns the error of [Map.Follows] for the last whole map.
// Newer shards from rejections stay.
func (r *Router) Update(m *Map) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := m.Follows(r.whole); err != nil {
		return err
	}
	r.whole = m
	if r.metrics.Maps++; m.epoch < r.metrics.Epoch {
		r.learn(m.Shards())
		return nil
	}
	r.metrics.Epoch = m.epoch
	r.view.Store(m)
	return nil
}

// Refresh reads the map, and passes it to [Router.Update]. Calls that wait for a running read share the next one.
func (r *Router) Refresh(ctx context.Context) error {
	before := r.begun.Load()
	select {
	case r.reading <- struct{}{}:
		defer func() { <-r.reading }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if r.done > before {
		return nil
	}
	number, maps := r.begun.Add(1), r.Metrics().Maps
	m, err := r.read(ctx)
	if err != nil {
		return fmt.Errorf("shard: reading the map: %w", err)
	}
	// An Update during the read may have brought a newer map.
	if err = r.Update(m); err == nil || errors.Is(err, ErrOlder) && r.Metrics().Maps > maps {
		r.done, err = number, nil
	}
	return err
}

// Do calls send with the shard of a key. After a [*StaleError] it tries again if the error or the stored map has a newer shard.
// Otherwise it returns that error: the shard is sealed, or its owner is behind. Call Do again after a pause.
//
// Do returns other errors at once. If the owner did not answer, call [Router.Refresh], because the shard may have moved.
func (r *Router) Do(ctx context.Context, key string, send func(Shard) error) error {
	for ctx.Err() == nil {
		s := r.Locate(key)
		err := send(s)
		stale, ok := errors.AsType[*StaleError](err)
		if !ok {
			return err
		}
		if r.Learn(stale.Shards); !r.Locate(key).newer(s.Ref) {
			if failed := r.Refresh(ctx); !r.Locate(key).newer(s.Ref) {
				return errors.Join(err, failed)
			}
		}
	}
	return ctx.Err()
}

// Scan divides the keys from start to before end among their ranges, and calls send for each part in order, as Do does.
// An empty end means no bound. After an error, continue at the end of the last part that succeeded. The parts are no snapshot.
func (r *Router) Scan(ctx context.Context, start, end string, send func(s Shard, from, to string) error) error {
	if r.view.Load().list || end != "" && start > end {
		return fmt.Errorf("shard: cannot scan from %q to %q: the bounds are out of order, or the map is a list", start, end)
	}
	for to, learned, read := end, r.Metrics().Learned, false; below(start, end); start = to {
		if !read && r.Metrics().Learned-learned >= scanRejections {
			read, _ = true, r.Refresh(ctx) // After a failure the rejections still lead the way.
		}
		err := r.Do(ctx, start, func(s Shard) error {
			if to = end; s.End != "" && below(s.End, end) {
				to = s.End
			}
			return send(s, start, to)
		})
		if err != nil || to == end {
			return err
		}
	}
	return nil
}

// Metrics returns the current counts.
func (r *Router) Metrics() Metrics {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.metrics
}

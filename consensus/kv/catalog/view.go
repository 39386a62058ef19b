package catalog

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/internal/follow"
	"github.com/coterie-go/coterie/membership/registry"
)

const (
	maxViews = 1024
	viewIdle = time.Minute
)

// view is a copy of the instances of one name, which all readers of that name share.
type view struct {
	catalog  *Catalog
	name     string
	table    registry.Table
	stop     context.CancelFunc
	follower follow.Follower

	// Catalog.mu guards the fields below.
	at        place // zero until the name is resolved
	readers   int
	confirmed time.Time // when the store last confirmed the table; only with MaxStale
	used      bool      // since the last look of expire
	cached    bool      // it is in Catalog.views
}

// Find implements [registry.Registry]. The first Find of a name reads the store, and later ones answer from memory. The
// instances have the name to which the query's name resolves.
//
// With Config.MaxStale, Find returns old instances together with a [*StaleError] while the store does not answer.
func (c *Catalog) Find(ctx context.Context, q registry.Query) ([]registry.Instance, error) {
	v, err := c.acquire(q)
	if err != nil {
		return nil, err
	}
	defer v.release()
	found, err := v.table.Find(ctx, q)
	if err != nil {
		return c.findStale(q, err)
	}
	return found, nil
}

// Watch implements [registry.Registry].
func (c *Catalog) Watch(ctx context.Context, q registry.Query) iter.Seq2[registry.List, error] {
	return func(yield func(registry.List, error) bool) {
		v, err := c.acquire(q)
		if err != nil {
			yield(registry.List{}, err)
			return
		}
		defer v.release()
		v.table.Watch(ctx, q)(yield)
	}
}

func (c *Catalog) acquire(q registry.Query) (*view, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return nil, errClosed
	}
	v := c.views[q.Service]
	if v == nil {
		if err := q.Validate(); err != nil {
			return nil, err
		}
		ctx, stop := context.WithCancel(c.ctx)
		v = &view{catalog: c, name: q.Service, stop: stop, cached: len(c.views) < maxViews}
		v.follower.Log = c.cfg.Log.With("service", v.name)
		if v.cached {
			c.views[v.name] = v
			c.wg.Go(func() { v.expire(ctx) })
		}
		c.wg.Go(func() {
			defer v.table.Close()
			v.follower.Repeat(ctx, v.follow, v.table.Fail)
		})
	}
	v.readers++
	v.used = true
	return v, nil
}

func (v *view) release() {
	v.catalog.mu.Lock()
	defer v.catalog.mu.Unlock()
	if v.readers--; !v.cached {
		v.forget()
	}
}

// forget gives the view no further readers, and stops it if it has none. The caller holds Catalog.mu.
func (v *view) forget() {
	if v.cached {
		v.cached = false
		delete(v.catalog.views, v.name)
	}
	if v.readers == 0 {
		v.stop()
	}
}

// expire forgets the view when it is no longer used.
func (v *view) expire(ctx context.Context) {
	for {
		select {
		case <-time.After(viewIdle):
		case <-ctx.Done():
			return
		}
		v.catalog.mu.Lock()
		if !v.used && v.readers == 0 {
			v.forget()
		}
		v.used = false
		v.catalog.mu.Unlock()
	}
}

// forgetViewsOf makes the next readers of a place read the store, so that they see a write of this Catalog. The zero place
// stands for all places.
func (c *Catalog) forgetViewsOf(at place) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, v := range c.views {
		if at == (place{}) || v.at == at {
			v.forget()
		}
	}
}

// follow loads the instances and applies their changes, until a link changes or the store fails.
func (v *view) follow(ctx context.Context) error {
	at, path, err := v.catalog.resolve(ctx, v.name)
	if err != nil {
		return err
	}
	full := registry.Update{Reset: true, Left: v.moveTo(ctx, at)}
	all, err := follow.Load(ctx, at.client(), kv.Prefix(at.key("")))
	if err != nil {
		return fmt.Errorf("catalog: %q: %w", v.name, err)
	}
	for _, stored := range all.Keys {
		full = v.add(full, at, kv.Event{KV: stored})
	}
	v.apply(full)

	group, ctx := errgroup.WithContext(ctx)
	for _, l := range path {
		group.Go(func() error { return l.Next(ctx) })
	}
	group.Go(func() error {
		change := func(event kv.Event) { v.apply(v.add(registry.Update{}, at, event)) }
		return v.follower.Changes(ctx, all, change, func() { v.apply(registry.Update{}) })
	})
	return fmt.Errorf("catalog: %q: %w", v.name, group.Wait())
}

// moveTo sets the view's place. If the name led to another place before, it returns the ids that thereby leave.
func (v *view) moveTo(ctx context.Context, at place) (left []string) {
	v.catalog.mu.Lock()
	moved := v.at != at && v.at != (place{})
	v.at = at
	v.catalog.mu.Unlock()
	if !moved {
		return nil
	}
	noWait, cancel := context.WithCancel(ctx)
	cancel()
	old, _ := v.table.Find(noWait, registry.Query{Service: v.name, IncludeUnhealthy: true}) // after an error they count as lost
	for _, in := range old {
		left = append(left, in.ID)
	}
	return left
}

// add adds the change of one key to an update.
func (v *view) add(u registry.Update, at place, event kv.Event) registry.Update {
	id := strings.TrimPrefix(event.KV.Key, at.key(""))
	r, err := decodeRecord(event.KV)
	var in registry.Instance
	if err == nil && !r.isTombstone() {
		if err = in.UnmarshalBinary(r.instance); err == nil && (in.ID != id || in.Service != at.service) {
			err = fmt.Errorf("%w instance: it does not match its key", registry.ErrInvalid)
		}
	}
	switch {
	case event.Deleted():
		u.Lost = append(u.Lost, id)
	case err != nil:
		v.catalog.registrar.Skipped(event.KV.Key, err)
		u.Lost = append(u.Lost, id)
	case r.isTombstone():
		u.Left = append(u.Left, id)
	default:
		u.Put = append(u.Put, in)
	}
	return u
}

// Package sharded spreads lock names over several [lock.Locker] services: each name is locked at its primary.
//
// Use it when one lock service cannot carry the load. Until then use lock/leased alone, which has fewer parts that can fail.
//
// A key of a consensus/kv store holds the list of primaries, and a [hashring.Locator] chooses one for each name.
// [Client.SetPrimaries] changes the list while locks are held. While the list is stable, an acquisition does not ask the store.
//
// # Guarantees
//
//   - A name has the guarantees of its primary.
//   - When a name moves, its holders keep their leases. The new primary grants nothing before these leases have ended.
//     The old primary need not answer.
//   - Tokens rise across moves. A token has the number of the list in its upper 16 bits, above the primary's token.
//
// Each Client holds a lease of the store. If the Client cannot renew this lease for Config.TTL, it loses all its locks.
// Clocks must keep within a fifth of the TTL, as for [kv.LeaseConfig].
//
// # Limits
//
//   - After a change of the list, all grants pause until every Client has seen the change. A dead Client takes one TTL.
//   - A change of the list takes waiters out of their queues. They queue again, in any order.
//   - The list has at most 1,024 primaries and changes at most 65,535 times. Do not delete its key.
//   - The tokens of a primary must be below 2^48.
//   - If the store is replaced, a Client loses its locks at the next renewal, unless a restored backup has its lease. Until
//     then a lock can have two holders, so keep clients away from the new store for the longest TTL.
//   - If the new store lacks the list of primaries, calls return [ErrList]. [Open] writes a new list from Config.Primaries.
package sharded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/lock"
)

var _ lock.Locker = (*Client)(nil)

// Config describes a Client. Store and Locker are required.
type Config struct {
	Store *kv.Client // holds the list of primaries; not closed by the Client
	// Locker returns the lock service of a primary. A name must mean the same service in every process.
	// Each acquisition calls Locker, also concurrently. Its error fails only that acquisition.
	Locker func(primary string) (lock.Locker, error)

	Primaries []string // the first list; it counts only if the store has none yet
	// Locator places the names on a list of primaries. Default [hashring.NewRendezvous]. The list holds a sample of the
	// placement, and a Client whose Locator disagrees refuses to lock.
	Locator func(primaries []string) (hashring.Locator[string], error)
	TTL     time.Duration // the TTL of the Client's lease in the store; default 10 s
	Prefix  string        // the prefix of the keys in the store; default "sharded/"
}

// Client is a [lock.Locker] over several primaries. Its methods are safe for concurrent use.
type Client struct {
	cfg   Config
	stop  context.CancelFunc
	ended chan struct{}

	mu      sync.Mutex
	view    *view         // nil while the Client is not registered under the newest list that it knows
	err     error         // the reason why the last session ended
	changed chan struct{} // closed and replaced when view or err changes
}

// Open registers a Client in the store. ctx bounds only this call.
// The error names the wrong field of cfg, or comes from the store.
func Open(ctx context.Context, cfg Config) (*Client, error) {
	v := valid.New("sharded: Config.")
	v.Refuse(cfg.Store == nil, "Store is required")
	v.Refuse(cfg.Locker == nil, "Locker is required")
	v.Refuse(cfg.TTL < 0, "TTL %v is negative", cfg.TTL)
	v.Unit("TTL", cfg.TTL)
	if err := v.Err(); err != nil {
		return nil, err
	}
	cfg.TTL, cfg.Prefix = cmp.Or(cfg.TTL, 10*time.Second), cmp.Or(cfg.Prefix, "sharded/")
	if cfg.Locator == nil {
		cfg.Locator = func(primaries []string) (hashring.Locator[string], error) {
			return hashring.NewRendezvous(hashring.Config[string]{}, primaries...)
		}
	}
	c := &Client{cfg: cfg, ended: make(chan struct{}), changed: make(chan struct{})}
	if err := c.createList(ctx); err != nil {
		return nil, err
	}
	background, stop := context.WithCancel(context.Background())
	c.stop = stop
	go c.run(background)
	if _, err := c.currentView(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Close marks all leases of the Client as lost, releases them, and waits for the Client's goroutines.
// It waits at most twice Config.TTL for services that do not answer. A second Close is harmless.
func (c *Client) Close() error {
	c.stop()
	<-c.ended
	return nil
}

// Acquire waits until the name is free at its primary, and at every previous primary. See [lock.Locker].
func (c *Client) Acquire(ctx context.Context, name string, o lock.Options) (*lock.Lease, error) {
	return c.acquire(ctx, name, o, true)
}

// TryAcquire returns [lock.ErrBusy] where Acquire would wait for a holder, or for other Clients to see a new list.
func (c *Client) TryAcquire(ctx context.Context, name string, o lock.Options) (*lock.Lease, error) {
	return c.acquire(ctx, name, o, false)
}

func (c *Client) acquire(ctx context.Context, name string, o lock.Options, wait bool) (*lock.Lease, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	for {
		v, err := c.currentView(ctx)
		if err != nil {
			return nil, err
		}
		lease, err := v.acquire(ctx, name, o, wait)
		if err == nil || v.ctx.Err() == nil {
			return lease, err
		}
	}
}

// currentView waits until the Client is registered. It does not wait for errors that only an operator can correct.
func (c *Client) currentView(ctx context.Context) (*view, error) {
	for ctx.Err() == nil {
		c.mu.Lock()
		v, err, changed := c.view, c.err, c.changed
		c.mu.Unlock()
		if v != nil && v.ctx.Err() == nil {
			return v, nil
		}
		if errors.Is(err, coterie.ErrClosed) || errors.Is(err, ErrList) || errors.Is(err, kv.ErrFull) {
			return nil, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil, ctx.Err()
}

func (c *Client) publish(v *view, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.changed)
	c.view, c.err, c.changed = v, err, make(chan struct{})
}

// run begins a new session whenever the last one has ended.
func (c *Client) run(ctx context.Context) {
	defer close(c.ended)
	for ctx.Err() == nil {
		c.publish(nil, c.runSession(ctx))
		select {
		case <-time.After(c.cfg.TTL / 20):
		case <-ctx.Done():
		}
	}
	c.publish(nil, fmt.Errorf("sharded: %w", coterie.ErrClosed))
}

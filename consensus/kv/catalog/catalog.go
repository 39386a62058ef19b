package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/cleanup"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/membership/registry"
)

// Config configures a Catalog.
type Config struct {
	Client *kv.Client    // required; not closed by the Catalog
	Prefix string        // the prefix of all keys, at most 1024 bytes; default "catalog/"
	TTL    time.Duration // the TTL of leases, at least 100 ms; default 10 s
	// MaxStale lets Find answer from memory during an outage, up to this age. Find then returns the instances together with a
	// [*StaleError]. Default 0: only the error of the store.
	MaxStale time.Duration
	// Clusters has the catalogs of other clusters, under the names that Delegate uses. The Catalog does not close them.
	Clusters map[string]*Catalog
	registry.Options
}

const (
	maxPrefix = 1024
	maxID     = 255 // bytes, as in package registry
	minTTL    = 100 * time.Millisecond
)

var errClosed = fmt.Errorf("catalog: %w", coterie.ErrClosed)

// Catalog is the registry of one process. It is safe for concurrent use.
type Catalog struct {
	cfg       Config
	registrar *registry.Registrar
	ctx       context.Context // ends with Close, under mu
	cancel    context.CancelFunc
	wg        sync.WaitGroup // counts the goroutines of the views

	leasing chan struct{} // full while a goroutine uses lease
	lease   *lease        // nil before the first registration

	mu    sync.Mutex       // guards the maps, and the use of each view
	views map[string]*view // by the name that readers ask for
	known map[string]*view // by name: the view that loaded it last, which may have stopped; empty without MaxStale
}

var _ registry.Registry = (*Catalog)(nil)

// New returns a Catalog. It asks the store nothing yet. The error names every wrong field.
func New(cfg Config) (*Catalog, error) {
	cfg.Prefix, cfg.TTL, cfg.Clusters = cmp.Or(cfg.Prefix, "catalog/"), cmp.Or(cfg.TTL, 10*time.Second), maps.Clone(cfg.Clusters)
	cfg.Log = notice.Log(cfg.Log)
	registrar, err := registry.NewRegistrar(cfg.Options)
	v := valid.New("catalog: Config.", err)
	v.Refuse(cfg.Client == nil, "Client is required")
	v.Refuse(len(cfg.Prefix) > maxPrefix, "Prefix has %d bytes, at most %d", len(cfg.Prefix), maxPrefix)
	v.Refuse(cfg.TTL < minTTL || cfg.TTL > kv.MaxTTL, "TTL is %v, not %v to %v", cfg.TTL, minTTL, kv.MaxTTL)
	v.Refuse(cfg.MaxStale < 0, "MaxStale is negative")
	if err := v.Err(); err != nil {
		return nil, err
	}
	c := &Catalog{
		cfg: cfg, registrar: registrar, leasing: make(chan struct{}, 1), views: make(map[string]*view), known: make(map[string]*view),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

// Register implements [registry.Registry]. It resolves the name once: a later alias or delegation does not move the
// instance. It returns an error if the store does not answer a read within 5 s.
func (c *Catalog) Register(ctx context.Context, in registry.Instance) (*registry.Registration, error) {
	return c.registrar.Register(ctx, in, &entry{catalog: c, origin: origin{token: rand.Uint64()}})
}

// Metrics returns the counters.
func (c *Catalog) Metrics() registry.Metrics { return c.registrar.Metrics() }

// Close says goodbye for all instances, and ends the watches and the lease. It tries at most for the TTL. Workers stay open.
// Closing twice is harmless.
//
// If ctx is done first, Close returns its error, and revokes the lease in the background for at most 5 s. That removes the
// instances too. If the store does not answer, they go when the lease expires.
func (c *Catalog) Close(ctx context.Context) error {
	end := time.Now().Add(c.cfg.TTL)
	limited, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	c.registrar.Close(limited)
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.wg.Wait()
	c.leasing <- struct{}{}
	last := c.lease
	c.lease = nil
	<-c.leasing
	if last == nil {
		return nil
	}
	return last.release(ctx, end)
}

// lease is a kv.Lease with a context that is cancelled with it.
type lease struct {
	*kv.Lease
	ctx context.Context
}

func (c *Catalog) newLease(ctx context.Context) (*lease, error) {
	if c.ctx.Err() != nil {
		return nil, errClosed
	}
	leaseCtx, end := context.WithCancel(context.Background())
	l, err := c.cfg.Client.KeepAlive(ctx, kv.LeaseConfig{TTL: c.cfg.TTL, Ended: end})
	if err != nil {
		return nil, fmt.Errorf("catalog: get a lease: %w", err)
	}
	return &lease{l, leaseCtx}, nil
}

// release is close for a caller of Close. It outlives ctx, but not the time end, when the lease has expired anyway.
func (l *lease) release(ctx context.Context, end time.Time) error {
	return cleanup.Retry(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithDeadline(ctx, end)
		defer cancel()
		return l.close(ctx)
	})
}

// close stops the renewals, and tries to revoke the lease until ctx is done.
func (l *lease) close(ctx context.Context) error {
	if err := l.Close(cleanup.Final(ctx)); err != nil && !errors.Is(err, kv.ErrNoLease) {
		return fmt.Errorf("catalog: end the lease: %w", err)
	}
	return nil
}

// sharedLease returns the live lease of the instances. It does not revoke a lost lease, so that the entries can move to the
// new lease without a gap.
func (c *Catalog) sharedLease(ctx context.Context) (_ *lease, err error) {
	select {
	case c.leasing <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-c.leasing }()
	if c.lease == nil || c.lease.Err() != nil {
		c.lease, err = c.newLease(ctx)
	}
	return c.lease, err
}

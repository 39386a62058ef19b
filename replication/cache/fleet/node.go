package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/fragment"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/transport/host"
)

// Config configures a Node. It needs Transport, MaxBytes, and Master. Timed needs Nodes and TTL in place of Master.
type Config[V any] struct {
	ID        coterie.NodeID    // default the id of the Transport
	Transport coterie.Transport // reaches all nodes, with payloads of the largest value and 256 KiB; Close does not close it
	Coherence Coherence         // default Invalidate; the same on all nodes
	// Master runs a [Master]. If it answers a proposal with coterie.ErrNotLeader, the node at the leader proposes in its
	// place. So each process that can lead must run a Node, unless the Replica forwards proposals. Close does not close it.
	Master coterie.Replica
	// Nodes lists the live nodes under Timed, for example from membership/swim. The node calls it four times in each Lease.
	Nodes func() []coterie.NodeID

	// Load fetches a missing value at its home. It returns cache.ErrNotFound for a key that does not exist. Without Load,
	// every miss is cache.ErrNotFound. The context is done when the key moves, and at most 4 s after the last reader has left.
	// Load and Store must not wait for a call of the Node on their own key. A panic in either becomes its error.
	Load func(ctx context.Context, key string) (V, error)
	// Store writes the value of a Set to the database, at its home. Without Store, Set changes only the cache, and an
	// eviction or a new home loses the value. All nodes need the same Load, Store, Tags and Codec.
	//
	// Under Invalidate and Update, the context also ends when the key moves or the home's term ends. Store must not write
	// afterwards. Only a check in the database, such as a version in the row, stops a Store that ignores its context.
	Store   func(ctx context.Context, key string, value V) error
	Timeout time.Duration                      // ends the context of one Load or Store; default 30 s
	Tags    func(key string, value V) []string // the tags of a value, for DeleteTag; default none
	Codec   cache.Codec[V]                     // default cache.DefaultCodec, which omits unexported fields, also for Store

	MaxBytes    int64         // this node's capacity: keys, encoded values, tags, and 200 bytes for each entry
	Policy      cache.Policy  // default cache.TinyLFU
	TTL         time.Duration // a value expires so long after its load or Set; default never
	Stale       time.Duration // the home serves an expired value so much longer, while one load renews it; default 0
	NotFoundTTL time.Duration // how long the fleet keeps a cache.ErrNotFound; default not at all
	HotAfter    int           // a reader keeps a copy from this recent Get of a key on, up to 15; default 2, negative is never

	Lease      time.Duration // length of a term, and longest lifetime of a copy; the same on all nodes; default 2 s
	ClockDrift float64       // the fraction by which this node's clock may be fast or slow, up to 0.4; default 0.05

	// FallbackAfter trades coherence for availability. A Get waits so long for a home or a master that does not answer. Then
	// it returns a value from memory that was the newest one at most Stale ago, or calls Load on this node and keeps nothing.
	// Choose several round trips. Default never: Get waits, and stays linearizable.
	FallbackAfter time.Duration

	// Log reports node lists, trouble with the master, fallbacks, malformed messages, and panics of Load or Store. With Stale
	// it also reports failed loads. Default slog.Default from Warn up.
	Log *slog.Logger
}

// Node is one process's part of a fleet. Its methods are safe for concurrent use. A call waits through failures of nodes
// and of the master until its context is done, except for a Get with Config.FallbackAfter.
type Node[V any] struct {
	cfg       Config[V]
	shared    sharedCore
	host      *host.Host[*sharedCore]
	ctx       context.Context // ends with Close
	cancel    context.CancelFunc
	due       chan struct{}
	jobs      sync.Map // the context.CancelFunc of each key with a running Job
	running   sync.WaitGroup
	direct    *cache.Cache[string, []byte] // shares the loads of fallbacks, and keeps no value
	warnings  notice.Limiter
	fallbacks notice.Lasting          // by home
	overdue   *notice.Overdue[string] // watches Load and Store, by key
	close     func() error
}

// Start starts a node, which joins the fleet in the background. The error names each wrong field of the Config.
func Start[V any](cfg Config[V]) (*Node[V], error) {
	v := valid.New("fleet: Config.")
	v.Require(cfg.Transport != nil, "Transport is nil")
	if cfg.Transport != nil {
		local := cfg.Transport.LocalID()
		cfg.ID = cmp.Or(cfg.ID, local)
		v.Require(cfg.ID == local, "ID is %q, but the Transport belongs to %q", cfg.ID, local)
	}
	v.Require(cfg.Coherence == Timed || cfg.Master != nil, "Master is nil; only Timed works without one")
	v.Require(cfg.Coherence != Timed || cfg.Nodes != nil, "Nodes is nil; Timed needs it")
	v.Require(cfg.Timeout >= 0, "Timeout is negative")
	core, err := NewCore(CoreConfig{
		ID: cfg.ID, Seed: rand.Uint64() | 1, Stores: cfg.Store != nil, Cancels: true, Coherence: cfg.Coherence,
		MaxBytes: cfg.MaxBytes, Policy: cfg.Policy, TTL: cfg.TTL, Stale: cfg.Stale, NotFoundTTL: cfg.NotFoundTTL,
		Lease: cfg.Lease, ClockDrift: cfg.ClockDrift, HotAfter: cfg.HotAfter, FallbackAfter: cfg.FallbackAfter,
	})
	if err := errors.Join(v.Err(), err); err != nil {
		return nil, err
	}
	if cfg.Coherence == Timed {
		if err := core.SetNodes(time.Now(), cfg.Nodes()); err != nil {
			return nil, fmt.Errorf("%w; see Config.Nodes", err)
		}
	}
	cfg.Lease, cfg.Timeout = core.cfg.Lease, cmp.Or(cfg.Timeout, 30*time.Second)
	cfg.Log = notice.Log(cfg.Log).With("node", cfg.ID)
	if cfg.Codec == nil {
		cfg.Codec = cache.DefaultCodec[V]{}
	}
	n := &Node[V]{cfg: cfg, shared: sharedCore{core: core, callers: map[uint64]chan Result{}}, due: make(chan struct{}, 1)}
	n.overdue = notice.NewOverdue(cfg.Log, notice.Grace, "fleet: a callback ignores Config.Timeout", func(key string) []any { return []any{"key", key} })
	n.direct, err = cache.New(cache.Config[string, []byte]{
		MaxBytes: 1, Size: func(string, []byte) int { return 2 }, Policy: cache.FIFO, Load: n.loadDirectly, LoadTimeout: cfg.Timeout,
		Log: cfg.Log,
	})
	if err != nil {
		return nil, fmt.Errorf("fleet: %w", err)
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.close = sync.OnceValue(n.shutDown)
	n.shared.mu.Lock() // no job may start before n.host is set
	defer n.shared.mu.Unlock()
	if n.host, err = host.Start(&n.shared, host.Config{Transport: fragment.New(cfg.Transport), Handle: n.handle, Log: cfg.Log}); err != nil {
		n.cancel()
		return nil, fmt.Errorf("fleet: %w", err)
	}
	n.running.Go(n.attend)
	return n, nil
}

// Get returns the value of a key, from this node's memory or from the home. Each call decodes a value of its own. A key
// that does not exist gives cache.ErrNotFound, and a failed load at the home a [*RemoteError].
func (n *Node[V]) Get(ctx context.Context, key string) (value V, err error) {
	r, ok := n.shared.lookup(key)
	if !ok {
		r = n.call(ctx, func(now time.Time, c *Core) uint64 { return c.Get(now, key) })
	}
	if errors.Is(r.Err, ErrUnreachable) {
		r.Value, r.Err = n.direct.Get(ctx, key)
	}
	if r.Err != nil {
		return value, r.Err
	}
	if value, err = n.cfg.Codec.Unmarshal(r.Value); err != nil {
		return *new(V), fmt.Errorf("fleet: Config.Codec: %w", err)
	}
	return value, nil
}

// Prefetch gives this node a copy of a key ahead of its readers. It fails as Get does, and never falls back.
func (n *Node[V]) Prefetch(ctx context.Context, key string) error {
	return n.call(ctx, func(now time.Time, c *Core) uint64 { return c.Prefetch(now, key) }).Err
}

// Set replaces a value in the fleet, and in the database if Config.Store is set. The error wraps coterie.ErrUnknownOutcome
// if the context is done, the node closes, the store fails, or the home changes or loses its term during the write.
func (n *Node[V]) Set(ctx context.Context, key string, value V) error {
	data, tags, err := n.encode(key, value)
	if err != nil {
		return fmt.Errorf("fleet: %w", err)
	}
	return n.write(ctx, func(now time.Time, c *Core) uint64 { return c.Set(now, key, data, tags) })
}

// Delete removes a key from the fleet, not from the database. Under Invalidate and Update it returns when no node serves
// the old value any more. After an error it is safe to call Delete again.
func (n *Node[V]) Delete(ctx context.Context, key string) error {
	return n.write(ctx, func(now time.Time, c *Core) uint64 { return c.Delete(now, key) })
}

// DeleteTag is Delete for all keys with a tag. It sends one message to each node, also under Timed, and waits for all
// responses. For half a lease afterwards, readers keep no copies of values with this tag.
func (n *Node[V]) DeleteTag(ctx context.Context, tag string) error {
	return n.write(ctx, func(now time.Time, c *Core) uint64 { return c.DeleteTag(now, tag) })
}

// Clear is DeleteTag for all keys.
func (n *Node[V]) Clear(ctx context.Context) error {
	return n.write(ctx, func(now time.Time, c *Core) uint64 { return c.Clear(now) })
}

func (n *Node[V]) write(ctx context.Context, begin func(time.Time, *Core) uint64) error {
	r := n.call(ctx, begin)
	if r.Err == nil || r.Call == 0 { // a call without a number has not begun
		return r.Err
	}
	if errors.Is(r.Err, ctx.Err()) || errors.Is(r.Err, errClosed) || errors.Is(r.Err, ErrRefused) {
		return errkind.Unknown(r.Err)
	}
	return r.Err
}

func (n *Node[V]) encode(key string, value V) (data []byte, tags []string, err error) {
	if data, err = n.cfg.Codec.Marshal(value); err != nil {
		return nil, nil, fmt.Errorf("encoding by Config.Codec: %w", err)
	}
	if n.cfg.Tags != nil {
		tags = slices.Clone(n.cfg.Tags(key, value))
	}
	return data, tags, nil
}

// View returns this node's current node list.
func (n *Node[V]) View() (v View) {
	n.shared.with(func(c *Core) { v = c.View(time.Now()) })
	return v
}

// Home returns the node that loads and writes a key. It is empty before the first node list.
func (n *Node[V]) Home(key string) (id coterie.NodeID) {
	n.shared.with(func(c *Core) { id = c.Home(key) })
	return id
}

// Metrics returns the current counters.
func (n *Node[V]) Metrics() (m Metrics) {
	n.shared.with(func(c *Core) { m = c.Metrics() })
	return m
}

// Close fails the open calls with coterie.ErrClosed, cancels the loads and waits for them. An open write may still take
// effect. Then Close tries for a quarter of a lease to leave the node list. A second Close does nothing.
func (n *Node[V]) Close() error { return n.close() }

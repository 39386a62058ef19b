package centralized

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/internal/gated"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/internal/peer"
)

var _ lock.Locker = (*Node)(nil)

// Config describes a node. ID and Peers are required. Start also requires Transport, Journal and Election. All peers
// must have the same Peers, and the sign of Lost must be the same everywhere.
type Config struct {
	ID        coterie.NodeID    // this node
	Peers     []coterie.NodeID  // all nodes, this one among them; at most 1024
	Transport coterie.Transport // this node's transport; share it with the Election only by a transport.Mux; not closed by the Node
	Journal   coterie.Journal   // this node's journal; share it with the Election only by streams of a wal.Log; not closed by the Node
	Election  Election          // names the coordinator; not closed by the Node

	Resend   time.Duration // silence before a message is repeated; default 100 ms
	Lost     time.Duration // silence before a node's holdings are given up; at least 16 Resend; default 5 s or 16 Resend, if more; negative is never
	MaxNames int           // held or asked for by this node at a time, others are queued; default 4096
	TryWait  time.Duration // how long TryAcquire waits for the coordinator; default as long as its context allows
	Log      *slog.Logger  // default slog.Default from Warn up
}

// Election names a coordinator: a Node of consensus/election/bully or ring, among the same peers, or another
// implementation.
type Election interface {
	// Watch calls f with the current leader, if there is one, and with every change, one call at a time. When cancel
	// returns, f is not called any more.
	Watch(f func(election.Elected)) (cancel func())
}

// common are the fields that all locks among peers have.
func (c Config) common() peer.Config {
	return peer.Config{
		ID: c.ID, Peers: c.Peers, Transport: c.Transport, Journal: c.Journal,
		Resend: c.Resend, MaxNames: c.MaxNames, TryWait: c.TryWait, Log: c.Log,
	}
}

// prepare checks the fields and fills in the defaults.
func (c Config) prepare() (Config, error) {
	common, err := c.common().Prepare("centralized")
	if err = errors.Join(err, valid.Unit("centralized: Config.Lost", c.Lost)); err != nil {
		return c, err
	}
	c.Peers, c.Resend, c.MaxNames = common.Peers, common.Resend, common.MaxNames
	if c.Lost == 0 {
		c.Lost = max(5*time.Second, backoff*c.Resend)
	}
	if c.Lost > 0 && c.Lost < backoff*c.Resend {
		return c, fmt.Errorf("centralized: Config.Lost %v is less than %d times Config.Resend %v", c.Lost, backoff, c.Resend)
	}
	return c, nil
}

// Node is a running Core and a lock.Locker of exclusive locks without a TTL. A name is held until it is released, the
// node ends, or the lock.Lease is lost. Its goroutines have ended when Close returns. Its methods are safe for
// concurrent use.
type Node struct {
	*peer.Node[*Core]
	unwatch func()
	asks    bool          // Config.TryWait is 0, so TryAcquire asks the coordinator whether a name is held
	resend  time.Duration // Config.Resend, with its default
}

// Start runs a node until Close. The error names the wrong field of Config, or comes from the journal or from a record
// of another package.
func Start(cfg Config) (*Node, error) {
	core, err := NewCore(cfg)
	if err != nil {
		return nil, err
	}
	if cfg.Election == nil {
		return nil, errors.New("centralized: Config.Election is required")
	}
	common := cfg.common()
	common.TryWait = cmp.Or(cfg.TryWait, math.MaxInt64)
	n, err := peer.OpenGated("centralized", core, common, &gated.Config{
		Members: gated.Fixed(core.peers), Recoverer: recoverer{core},
		Settings: []greeting.Setting{greeting.Checksum("Config.Peers", core.peers), greeting.Equal("Config.Lost < 0", cfg.Lost < 0)},
	})
	if err != nil {
		return nil, err
	}
	watching := false
	defer func() {
		if !watching {
			_ = n.Close() // the panic of Watch is more important than this error
		}
	}()
	unwatch := cfg.Election.Watch(func(e election.Elected) {
		_ = n.Post(func(now time.Time, core *Core) { core.Follow(now, e.Leader) }) // it fails only at the end
	})
	watching = true
	return &Node{Node: n, unwatch: sync.OnceFunc(unwatch), asks: cfg.TryWait == 0, resend: core.cfg.Resend}, nil
}

// TryAcquire returns lock.ErrBusy in these cases:
//   - Another caller on this node holds or wants the name.
//   - After 100 ms or more, the coordinator has said that another node holds the name.
//   - After 100 ms this node still holds or wants Config.MaxNames other names.
//
// It waits for the coordinator as long as ctx allows, also during a failover. If Config.TryWait is set, it instead returns
// lock.ErrBusy after that time without a grant, whatever the cause. It also returns the errors of Acquire.
func (n *Node) TryAcquire(ctx context.Context, name string, o lock.Options) (*lock.Lease, error) {
	if !n.asks {
		return n.Node.TryAcquire(ctx, name, o)
	}
	try, end := context.WithCancelCause(ctx)
	var asking sync.WaitGroup
	asking.Go(func() {
		if n.isHeld(try, name) {
			end(lock.ErrBusy)
		}
	})
	lease, err := n.Node.TryAcquire(try, name, o)
	end(nil)
	asking.Wait()
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		return nil, fmt.Errorf("%q: %w", name, context.Cause(try))
	}
	return lease, err
}

// tryWait is how long TryAcquire gives a holder to release the name.
const tryWait = 100 * time.Millisecond

// isHeld asks the coordinator until it says that the name is held. It returns false when ctx or the node has ended. The
// first question leaves after half of tryWait, so that its response is usually there in time.
func (n *Node) isHeld(ctx context.Context, name string) bool {
	timer := time.NewTimer(tryWait / 2)
	defer timer.Stop()
	for first := true; ; first = false {
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
		}
		held := false
		if err := n.Do(ctx, func(_ time.Time, core *Core) { held = core.question(name) }); err != nil {
			return false
		}
		switch {
		case first:
			timer.Reset(tryWait / 2)
		case held:
			return true
		default:
			timer.Reset(n.resend)
		}
	}
}

// Close stops the node. Waiting callers get coterie.ErrClosed, and held names are lost. The other peers wait for these
// names until the node is back, or Config.Lost is over. Closing twice is harmless.
func (n *Node) Close() error {
	n.unwatch()
	return n.Node.Close()
}

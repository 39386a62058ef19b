package dgc

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/gated"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/waiting"
	"github.com/coterie-go/coterie/replication/snapshot"
	"github.com/coterie-go/coterie/transport/host"
)

// Node is a running [Core] that takes part in sweeps. It is safe for concurrent use.
type Node struct {
	core   *Core
	host   *gated.Host[*snapshot.Core]
	skip   sync.Once // see skipIDs
	sweeps waiting.Calls[uint64, snapshot.Cut]
}

// Start runs a node until Close. The error names the wrong field of the Config, or a record that cannot be replayed.
func Start(cfg Config) (*Node, error) {
	core, err := NewCore(cfg)
	v := valid.New("dgc: Config.", err)
	v.Refuse(cfg.Transport == nil || cfg.Journal == nil || cfg.Handle == nil, "Transport, Config.Journal and Config.Handle are required")
	if cfg.Transport != nil {
		v.Require(cfg.Transport.LocalID() == cfg.ID, "ID is %q, but Config.Transport belongs to %q", cfg.ID, cfg.Transport.LocalID())
	}
	if err := v.Err(); err != nil {
		return nil, err
	}
	wrapped, err := core.withCuts()
	if err != nil {
		return nil, err
	}
	n := &Node{core: core}
	n.host, err = gated.Start(wrapped, host.Config{Transport: cfg.Transport, Journal: cfg.Journal, Handle: n.handle, Log: cfg.Log},
		gated.Config{
			Members: gated.Fixed(cfg.Members), Accept: cfg.AcceptJournal, Remedy: "start the whole group again with empty journals",
			Settings: []greeting.Setting{greeting.Equal("Config.Method", uint8(cfg.Method))},
		})
	if err != nil {
		return nil, err
	}
	return n, nil
}

func (c *Core) withCuts() (*snapshot.Core, error) {
	graph := func(coterie.Core) ([]byte, error) { return c.Graph(), nil }
	return snapshot.Wrap(c, snapshot.Config{ID: c.cfg.ID, Members: c.cfg.Members, MaxBytes: c.cfg.MaxBytes, State: graph})
}

func (n *Node) handle(_ time.Time, event any) {
	switch e := event.(type) {
	case snapshot.Cut:
		n.sweeps.Answer(e.ID, e)
	default:
		n.core.cfg.Handle(event)
	}
}

// Do runs f with the Core, and returns the error of f when its calls are durable. It is not a transaction: the calls before
// an error or a crash may stay. The function f must not block or call the Node, and its panic stops the node.
// If ctx or the node ends after f has run, the error is also [coterie.ErrUnknownOutcome].
// Just after Start, Do waits for the peers to recognise the journal, for at most 1 s.
func (n *Node) Do(ctx context.Context, f func(*Core) error) (result error) {
	if err := n.host.Admit(ctx); err != nil {
		return fmt.Errorf("dgc: %w", err)
	}
	saved := make(waiting.Saved)
	err := n.host.Do(ctx, func(time.Time, *snapshot.Core) {
		if n.host.Doubted() {
			n.skip.Do(n.skipIDs)
		}
		result = f(n.core)
		n.core.out.Emit(saved)
	})
	if err != nil {
		return err
	}
	if err := saved.Await(ctx, n.host); err != nil {
		return fmt.Errorf("dgc: %w", err)
	}
	return result
}

// skipIDs moves the numbers of new objects ahead by a random amount. No peer has confirmed the journal, so it may be an older copy,
// whose next numbers name live objects.
func (n *Node) skipIDs() {
	n.core.created += 1<<32 + rand.Uint64N(1<<40)
	n.core.saveTable()
}

// Sweep takes a cut and passes it to [Core.Sweep]. Call it now and then on any node. It needs all members: after 30 s
// without one of them the error is [snapshot.ErrIncomplete].
func (n *Node) Sweep(ctx context.Context) (garbage []ID, err error) {
	var response <-chan snapshot.Cut
	err = n.host.Do(ctx, func(now time.Time, cuts *snapshot.Core) {
		id, rejected := cuts.Take(now)
		if response = n.sweeps.Add(id); rejected != nil {
			n.sweeps.Answer(id, snapshot.Cut{Err: rejected})
		}
	})
	if err != nil {
		return nil, err
	}
	cut, err := await(ctx, n, response)
	if err != nil {
		return nil, err
	}
	err = n.Do(ctx, func(c *Core) (err error) { garbage, err = c.Sweep(cut); return err })
	return garbage, err
}

func await[T any](ctx context.Context, n *Node, response <-chan T) (T, error) {
	value, err := waiting.Await(ctx, n.host.Done(), response)
	if errors.Is(err, coterie.ErrClosed) {
		err = errors.Join(err, n.host.Err())
	}
	return value, err
}

// Done is closed when the node has stopped, by Close or by itself.
func (n *Node) Done() <-chan struct{} { return n.host.Done() }

// Err returns the reason why the node stopped by itself: [coterie.ErrLostDisk], or the error of the journal.
func (n *Node) Err() error { return n.host.Err() }

// Close stops the node and waits for its goroutine. Closing twice is harmless.
func (n *Node) Close() error { return n.host.Close() }

package gossip

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/fragment"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport/host"
)

// Node is a running Core. It owns the goroutine of its host, which has ended when Close returns. Its methods are safe
// for concurrent use.
type Node struct {
	host *host.Host[*Core]
}

// Start runs a node until Close. The error names the field of Config that is wrong.
func Start(cfg Config) (*Node, error) {
	for cfg.Seed == 0 {
		cfg.Seed = rand.Uint64()
	}
	core, err := NewCore(cfg)
	v := valid.New("gossip: Config.", err)
	if v.Require(cfg.Transport != nil, "Transport is required") {
		v.Require(cfg.Transport.LocalID() == cfg.ID, "Transport is of %q, Config.ID is %q", cfg.Transport.LocalID(), cfg.ID)
	}
	if err := v.Err(); err != nil {
		return nil, err
	}
	h, err := host.Start(core, host.Config{
		Transport: fragment.New(cfg.Transport), Log: cfg.Log,
		Handle: func(_ time.Time, event any) {
			if d, ok := event.(Delivered); ok && cfg.Handle != nil {
				cfg.Handle(d)
			}
		},
	})
	if err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	return &Node{host: h}, nil
}

// Broadcast sends a message to all nodes, as Core.Broadcast does, and returns its number. Errors: the error of
// [Core.Broadcast]; or, if the message was not sent, the error of ctx or coterie.ErrClosed.
func (n *Node) Broadcast(ctx context.Context, payload []byte) (number uint64, err error) {
	failed := n.host.Do(ctx, func(now time.Time, core *Core) { number, err = core.Broadcast(now, payload) })
	return number, errors.Join(failed, err)
}

// Up adds a node to the peers, as [Core.Up] does. Errors: the error of ctx, and coterie.ErrClosed.
func (n *Node) Up(ctx context.Context, id coterie.NodeID) error {
	return n.host.Do(ctx, func(now time.Time, core *Core) { core.Up(now, id) })
}

// Down removes a node from the peers, as [Core.Down] does. Errors: the error of ctx, and coterie.ErrClosed.
func (n *Node) Down(ctx context.Context, id coterie.NodeID) error {
	return n.host.Do(ctx, func(now time.Time, core *Core) { core.Down(now, id) })
}

// Metrics returns the counters. Errors: the error of ctx, and coterie.ErrClosed.
func (n *Node) Metrics(ctx context.Context) (m Metrics, err error) {
	err = n.host.Do(ctx, func(_ time.Time, core *Core) { m = core.Metrics() })
	return m, err
}

// Done is closed when the node has stopped, by Close or because it failed; Err tells why.
func (n *Node) Done() <-chan struct{} { return n.host.Done() }

// Err returns why the node stopped by itself, nil if it did not.
func (n *Node) Err() error { return n.host.Err() }

// Close stops the node and waits for its goroutines. Closing twice is harmless.
func (n *Node) Close() error { return n.host.Close() }

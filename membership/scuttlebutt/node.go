package scuttlebutt

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport/host"
)

// Node is a running [Core]. Its methods are safe for concurrent use, and none waits for the network. Beside the errors of
// the Core, they return the error of their context and coterie.ErrClosed.
type Node struct{ host *host.Host[*Core] }

// Start runs a node. The error names the wrong field of Config.
func Start(cfg Config) (*Node, error) {
	cfg.Seed = cmp.Or(cfg.Seed, rand.Uint64()|1)
	core, err := NewCore(cfg)
	v := valid.New("scuttlebutt: Config.", err)
	v.Refuse(cfg.Transport == nil || cfg.Transport.LocalID() != cfg.ID, "Transport must be the transport of %q", cfg.ID)
	if err := v.Err(); err != nil {
		return nil, err
	}
	h, err := host.Start(core, host.Config{Transport: cfg.Transport, Log: cfg.Log, Handle: func(_ time.Time, event any) {
		if change, ok := event.(Change); ok && cfg.OnChange != nil {
			cfg.OnChange(change)
		}
	}})
	if err != nil {
		return nil, err
	}
	return &Node{h}, nil
}

// Set writes a key of this node; see [Core.Set].
func (n *Node) Set(ctx context.Context, key, value string) error {
	var rejection error
	err := n.host.Do(ctx, func(_ time.Time, c *Core) { rejection = c.Set(key, value) })
	return cmp.Or(err, rejection)
}

// Delete deletes a key of this node, if the key exists.
func (n *Node) Delete(ctx context.Context, key string) error {
	return n.host.Do(ctx, func(_ time.Time, c *Core) { c.Delete(key) })
}

// SetPeers replaces Config.Peers; see [Core.SetPeers].
func (n *Node) SetPeers(ctx context.Context, ids ...coterie.NodeID) error {
	var rejection error
	err := n.host.Do(ctx, func(_ time.Time, c *Core) { rejection = c.SetPeers(ids...) })
	return cmp.Or(err, rejection)
}

// Get returns the newest known value of a node's key.
func (n *Node) Get(ctx context.Context, node coterie.NodeID, key string) (value string, ok bool, err error) {
	err = n.host.Do(ctx, func(_ time.Time, c *Core) { value, ok = c.Get(node, key) })
	return value, ok, err
}

// Values returns the value of a key at each node that has the key.
func (n *Node) Values(ctx context.Context, key string) (values map[coterie.NodeID]string, err error) {
	err = n.host.Do(ctx, func(_ time.Time, c *Core) { values = c.Values(key) })
	return values, err
}

// Metrics returns the counters. They are zero after Close.
func (n *Node) Metrics() (m Metrics) {
	_ = n.host.Do(context.Background(), func(_ time.Time, c *Core) { m = c.Metrics() })
	return m
}

// Close stops the node and leaves the transport open. Closing twice is harmless.
func (n *Node) Close() error { return n.host.Close() }

package merkle

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/waiting"
	"github.com/coterie-go/coterie/transport/host"
)

// Node is a running [Core] with a tree that it compares with the trees of its peers. It owns one goroutine, which has
// ended when Close returns. Its methods are safe for concurrent use.
type Node struct {
	host  *host.Host[*Core]
	cfg   SyncConfig       // with its defaults
	calls map[uint64]*call // only the host's goroutine uses it

	notices notice.Limiter
	silent  notice.Outages // by peer
}

// call is a Sync in progress.
type call struct {
	found []Difference
	bytes int // that they take
	ended Ended
	done  chan struct{}
}

// Start runs a node until Close. The node takes ownership of the tree: change it only through Update. The error names
// the invalid SyncConfig field.
func Start(cfg SyncConfig) (*Node, error) {
	if cfg.Seed == 0 {
		cfg.Seed = rand.Uint64() | 1
	}
	cfg.Log = notice.Log(cfg.Log)
	core, err := NewCore(cfg)
	v := valid.New("merkle: SyncConfig.", err)
	v.Require(cfg.Transport != nil, "Transport is required")
	if err := v.Err(); err != nil {
		return nil, err
	}
	n := &Node{cfg: core.cfg, calls: map[uint64]*call{}}
	n.host, err = host.Start(core, host.Config{Transport: cfg.Transport, Handle: n.handle, Log: cfg.Log})
	if err != nil {
		return nil, fmt.Errorf("merkle: %w", err)
	}
	return n, nil
}

// handle gets the core's events, on the host's goroutine.
func (n *Node) handle(_ time.Time, event any) {
	switch e := event.(type) {
	case Found:
		c := n.calls[e.ID]
		switch {
		case c != nil:
			n.gather(e, c)
		case e.Unasked && n.cfg.Found != nil:
			n.cfg.Found(e.Peer, e.Differences)
		}
	case Ended:
		n.logEnd(e)
		if c := n.calls[e.ID]; c != nil {
			delete(n.calls, e.ID)
			c.ended = e
			close(c.done)
		}
	}
}

// logEnd gives a silent peer the time for a restart. It warns of other failures at once.
func (n *Node) logEnd(e Ended) {
	peer := string(e.Peer)
	switch {
	case e.Err == nil:
		n.silent.End(peer)
	case errors.Is(e.Err, ErrNoReply):
		n.silent.Log(n.cfg.Log, peer, "exchange failed", "peer", e.Peer, "err", e.Err)
	case n.notices.Due(peer):
		n.cfg.Log.Warn("exchange failed", "peer", e.Peer, "err", e.Err)
	}
}

// gather adds differences to the result of a Sync, and ends the Sync when the result is too large.
func (n *Node) gather(e Found, c *call) {
	for i, d := range e.Differences {
		if c.bytes += differenceBytes + len(d.Key); c.bytes <= n.cfg.MaxFound {
			continue
		}
		c.found = append(c.found, e.Differences[:i]...)
		c.ended.Err = ErrTooMany
		delete(n.calls, e.ID)
		n.cancel(e.ID)
		close(c.done)
		return
	}
	c.found = append(c.found, e.Differences...)
}

// differenceBytes is the memory of a Difference besides its key.
const differenceBytes = 32

// Update calls f with the tree, between two steps of the node. The function must not block or call the Node. Batching
// writes in one Update is faster. A panic in f stops the node, and Update returns coterie.ErrClosed with a
// [*host.PanicError]. Any other error means that f has not run and never will.
func (n *Node) Update(ctx context.Context, f func(*Tree)) error {
	return n.host.Do(ctx, func(_ time.Time, core *Core) { f(core.Tree()) })
}

// Sync compares the tree with a peer's and returns the keys that differ; Left is this node's side. With an error, it
// may also return the differences found so far. Errors: ErrNoReply, ErrIncompatible, ErrEndless, ErrTooMany,
// coterie.ErrOverloaded, coterie.ErrClosed, ctx.Err(); all may be wrapped.
func (n *Node) Sync(ctx context.Context, peer coterie.NodeID) ([]Difference, Stats, error) {
	c := &call{done: make(chan struct{})}
	var id uint64
	var rejected error
	err := n.host.Do(ctx, func(now time.Time, core *Core) {
		if id, rejected = core.Sync(now, peer); rejected == nil {
			n.calls[id] = c
		}
	})
	if err = errors.Join(err, rejected); err != nil {
		return nil, Stats{}, fmt.Errorf("merkle: sync with %s: %w", peer, err)
	}
	if _, err := waiting.Await(ctx, n.host.Done(), c.done); err != nil {
		n.cancel(id)
		return nil, Stats{}, fmt.Errorf("merkle: sync with %s: %w", peer, err)
	}
	if c.ended.Err != nil {
		return c.found, c.ended.Stats, fmt.Errorf("merkle: sync with %s: %w", peer, c.ended.Err)
	}
	return c.found, c.ended.Stats, nil
}

// cancel takes an exchange back, whenever the host comes to it.
func (n *Node) cancel(id uint64) {
	_ = n.host.Post(func(_ time.Time, core *Core) {
		core.Cancel(id)
		delete(n.calls, id)
	})
}

// Metrics returns the counters of the node's host: messages, malformed messages, and rounds.
func (n *Node) Metrics() host.Metrics { return n.host.Metrics() }

// Close stops the node and waits for its goroutine; a Sync in progress returns coterie.ErrClosed. Closing twice is
// harmless.
func (n *Node) Close() error { return n.host.Close() }

package gossip

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/waiting"
)

var errDraining = fmt.Errorf("gossip: Drain was called: %w", coterie.ErrClosed)

// CatchUp waits until this node has merged the state of each current peer at least once since its start. One peer is not
// enough, because that peer may be new too. After that, all calls return nil at once, so a readiness probe can call it.
//
// A node that never had a peer does not wait. So join the group and set the peers first. An unreachable peer delays
// CatchUp until SetPeers or Evict removes it. If all peers are removed before any has responded, CatchUp waits for a new one.
//
// It returns the error of ctx with the missing peers, ErrEvicted, ErrOutdated or coterie.ErrClosed.
func (n *Node) CatchUp(ctx context.Context) error {
	return n.await(ctx, (*Core).catchUp, func(c *Core) string {
		if len(c.peers) == 0 {
			return "all peers were removed before this node caught up"
		}
		return fmt.Sprintf("this node has not caught up with the peers %q", c.missingPeers())
	})
}

// Drain prepares the node to stop. It waits until a peer has this node's whole state, including the merged changes of
// other nodes. Only a peer that is not draining can confirm that, so many nodes may stop at once.
// Call Drain before the node leaves its membership group, and call Close afterwards.
//
// From the first call on, Update returns coterie.ErrClosed. View and replication go on, and Drain can be retried.
//
// It returns the error of ctx, ErrEvicted, ErrOutdated or coterie.ErrClosed. Then this node may have the only copy of some
// changes. The last node of a group always waits until ctx is done: save its state if you need it.
func (n *Node) Drain(ctx context.Context) error {
	return n.await(ctx, (*Core).drain, func(c *Core) string {
		return fmt.Sprintf("none of the %d peers has confirmed the state of this node", len(c.peers))
	})
}

// explainTimeout bounds the time to find out why a wait has failed.
const explainTimeout = 100 * time.Millisecond

// await waits for the goal that begin returns, if any.
func (n *Node) await(ctx context.Context, begin func(*Core) *goal, explain func(*Core) string) error {
	var g *goal
	err := n.host.Do(ctx, func(now time.Time, core *Core) {
		core.now = now
		g = begin(core)
	})
	if err != nil || g == nil {
		return err
	}
	if _, err = waiting.Await(ctx, n.host.Done(), g.done); err == nil {
		return g.err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), explainTimeout)
	defer cancel()
	reason := "wait for the peers"
	_ = n.host.Do(ctx, func(_ time.Time, core *Core) { reason = explain(core) }) // a stopped node keeps the general reason
	return fmt.Errorf("gossip: %s: %w", reason, errors.Join(err, n.Err()))
}

// goal is shared by all calls of CatchUp, or of Drain. It is nil before the first call.
type goal struct {
	done     durable
	finished bool
	err      error // valid when done is closed
}

func (g *goal) pending() bool { return g != nil && !g.finished }

func (c *Core) finish(g *goal, err error) {
	if g.pending() {
		g.finished = true
		g.err = err
		c.Emit(g.done)
	}
}

func (c *Core) catchUp() *goal {
	if c.catchingUp == nil && c.hadPeers {
		c.catchingUp = &goal{done: make(durable)}
		c.compareAwaited()
	}
	return c.catchingUp
}

func (c *Core) drain() *goal {
	if c.draining == nil {
		c.draining = &goal{done: make(durable)}
		c.compareAwaited()
	}
	return c.draining
}

// awaits reports whether a comparison with a peer cannot wait for its random turn.
func (c *Core) awaits(p *peer) bool {
	switch {
	case c.failed != nil:
		return false
	case c.draining.pending(), !c.mayAddress(p):
		return true
	case c.catchingUp.pending():
		return !p.included
	}
	return c.cfg.Dynamic && !c.source.done
}

func (c *Core) compareAwaited() {
	for i := range c.peers {
		if p := &c.peers[i]; c.awaits(p) {
			c.compare(p)
		}
	}
}

// onIncluded notes that the local state has everything that a peer had when it sent a message.
func (c *Core) onIncluded(p *peer, h head) {
	// Suppose that b has drained to c, and is about to close. If b confirmed the state of a, both would stop, and the last
	// changes of a would be lost.
	if h.draining && c.draining == nil {
		c.Send(p.id, c.head(p.link, kindTaken))
	}
	p.included = true
	if !c.source.done {
		c.source.done = true
		c.compareAwaited()
	}
}

// missingPeers returns the peers that CatchUp waits for.
func (c *Core) missingPeers() (ids []coterie.NodeID) {
	for i := range c.peers {
		if !c.peers[i].included {
			ids = append(ids, c.peers[i].id)
		}
	}
	return ids
}

// checkGoals ends the waits that are over.
func (c *Core) checkGoals() {
	if c.failed != nil {
		c.finish(c.catchingUp, c.failed)
		c.finish(c.draining, c.failed)
	}
	if c.catchingUp.pending() && c.source.done && c.missingPeers() == nil {
		c.finish(c.catchingUp, nil)
	}
}

// source is the peer from which a new node gets its first state. Other peers get no digest meanwhile, because each of
// them would respond with the whole state too.
type source struct {
	id       coterie.NodeID
	progress time.Time // when the peer was chosen, or has last sent a part
	done     bool      // the state of some peer was merged
}

// sourceIntervals is the number of anti-entropy intervals without progress after which all peers get digests.
const sourceIntervals = 3

// admits reports whether a peer may get a digest. The first peer becomes the source.
func (s *source) admits(id coterie.NodeID, now time.Time, interval time.Duration) bool {
	if s.id == "" {
		s.id = id
		s.progress = now
	}
	return s.done || id == s.id || now.Sub(s.progress) >= sourceIntervals*interval
}

func (s *source) onPart(from coterie.NodeID, now time.Time) {
	if from == s.id {
		s.progress = now
	}
}

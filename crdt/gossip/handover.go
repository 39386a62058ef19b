package gossip

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/waiting"
)

var errDraining = fmt.Errorf("gossip: Drain was called: %w", coterie.ErrClosed)

// goal is shared by all calls of CatchUp, or of Drain. It is nil before the first call.
type goal struct {
	done     waiting.Saved
	began    time.Time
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
	if c.catchingUp == nil {
		c.catchingUp = &goal{done: make(waiting.Saved), began: c.now}
		c.compareAwaited()
	}
	return c.catchingUp
}

func (c *Core) drain() *goal {
	if c.draining == nil {
		c.draining = &goal{done: make(waiting.Saved), began: c.now}
		c.compareAwaited()
	}
	return c.draining
}

// awaits reports whether a comparison with a peer cannot wait for its random turn.
func (c *Core) awaits(p *peer) bool {
	switch {
	case c.failed != nil:
		return false
	case c.draining.pending(), !c.mayAddress(p), p.id == c.source.id:
		return true
	case c.catchingUp.pending():
		return !p.included || c.overdue()
	}
	return c.cfg.Dynamic && !c.source.merged
}

func (c *Core) compareAwaited() {
	c.chooseSource()
	for i := range c.peers {
		if p := &c.peers[i]; c.awaits(p) {
			c.compare(p)
		}
	}
}

// onIncluded notes that the local state has everything that a peer had when it sent a message.
func (c *Core) onIncluded(p *peer, h head) {
	p.included = true
	released := c.source.onIncluded(p.id, h.catchingUp)
	if !h.catchingUp && c.overdue() {
		c.finish(c.catchingUp, nil)
	}
	c.checkGoals()
	// Suppose that b has drained to c, and is about to close. If b confirmed the state of a, both would stop, and the last
	// changes of a would be lost. A node that is still catching up may give up, and exit without Drain.
	if h.draining && c.draining == nil && !c.catchingUp.pending() {
		c.Send(p.id, c.head(p.link, kindTaken))
	}
	if released {
		c.compareAwaited()
	}
}

// behind reports whether CatchUp waits. Before its first call, it reports whether a call would have waited until now.
func (c *Core) behind() bool {
	if c.catchingUp != nil {
		return c.catchingUp.pending()
	}
	return !c.wasComplete
}

// overdueIntervals is the number of anti-entropy intervals after which CatchUp stops waiting for all peers.
const overdueIntervals = 10

// overdue reports whether one peer that has caught up is enough for CatchUp. A cut link would otherwise block it forever.
func (c *Core) overdue() bool {
	if !c.catchingUp.pending() || c.now.Sub(c.catchingUp.began) < overdueIntervals*c.cfg.AntiEntropy {
		return false
	}
	for from := range c.in {
		if c.receiving(from) {
			return false
		}
	}
	return true
}

// restartCatchUp discards the comparisons so far. It follows a new incarnation, and the removal of a peer whose state
// has not arrived.
//
// Suppose that this node has compared with the empty node b. Then a passes its state to b, and leaves or restarts empty.
// Without another comparison with b, this node would be ready without any data.
func (c *Core) restartCatchUp() {
	for i := range c.peers {
		c.peers[i].included = false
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
	alone := !c.hadPeers && (c.peersSet || !c.cfg.Dynamic)
	if c.behind() && (alone || c.source.merged) && c.missingPeers() == nil {
		c.wasComplete = true
		c.finish(c.catchingUp, nil)
	}
}

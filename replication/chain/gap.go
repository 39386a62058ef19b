package chain

import (
	"maps"
	"time"

	"github.com/coterie-go/coterie"
)

// gap holds Updates that came before their predecessor. Links reorder messages, so only a gap that lasts is reported to
// the predecessor as a loss.
type gap struct {
	held  map[uint64]heldUpdate // by the entry that they follow
	bytes int
	since time.Time // since when nothing has filled the gap; zero if there is none
}

type heldUpdate struct {
	m       message
	payload []byte
}

const maxHeldBytes = 16 << 20

// gapTimeout is how long a gap lasts until it is a loss.
func (c *Core) gapTimeout() time.Duration { return c.cfg.Heartbeat / 8 }

// hold keeps an Update until the one before it comes. It reports false if there is no room.
func (g *gap) hold(now time.Time, m *message, payload []byte) bool {
	if g.bytes+len(payload) > maxHeldBytes {
		return false
	}
	if g.held == nil {
		g.held = map[uint64]heldUpdate{}
	}
	if _, again := g.held[m.seq]; !again {
		g.held[m.seq] = heldUpdate{*m, payload}
		g.bytes += len(payload)
	}
	if g.since.IsZero() {
		g.since = now
	}
	return true
}

// next takes out the Update that follows an entry.
func (g *gap) next(now time.Time, seq uint64) (heldUpdate, bool) {
	if len(g.held) == 0 {
		return heldUpdate{}, false
	}
	h, ok := g.held[seq]
	if ok {
		delete(g.held, seq)
		g.bytes -= len(h.payload)
		g.since = now
	}
	if len(g.held) == 0 {
		g.since = time.Time{}
	}
	return h, ok
}

// reportGap reports a lasting gap to the predecessor.
func (c *Core) reportGap() {
	g := &c.gap
	if g.since.IsZero() || c.now.Sub(g.since) < c.gapTimeout() {
		return
	}
	g.since = c.now
	maps.DeleteFunc(g.held, func(seq uint64, h heldUpdate) bool {
		late := seq < c.hist.last()
		if late {
			g.bytes -= len(h.payload)
		}
		return late
	})
	if len(g.held) == 0 {
		g.since = time.Time{}
		return
	}
	if from := c.predecessor(); from != "" {
		c.beat(from, true)
	}
}

// receiveUpdate appends the predecessor's entries, if they fit behind the history: the paper's update propagation.
func (c *Core) receiveUpdate(from coterie.NodeID, m *message, payload []byte) error {
	if err := c.propagate(from, m, payload); err != nil {
		return err
	}
	for {
		h, ok := c.gap.next(c.now, c.hist.last())
		if !ok {
			return nil
		}
		if err := c.propagate(from, &h.m, h.payload); err != nil {
			return err
		}
	}
}

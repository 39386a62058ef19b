package gossip

import (
	"slices"

	"github.com/coterie-go/coterie"
)

// tellRound sends the hot messages to some nodes.
func (c *Core) tellRound() {
	if len(c.hot) == 0 {
		return
	}
	for _, to := range c.draw(c.peers, c.cfg.Fanout) {
		c.sendUnsent(kindTell, c.hot, to)
	}
	for _, r := range c.hot {
		r.rounds--
	}
	c.cool()
}

// onTell takes messages, and answers which of them were known already.
func (c *Core) onTell(from coterie.NodeID, m *message) {
	c.sendIDs(kindKnown, c.receive(from, m), from)
}

// onKnown is the feedback: each node that knew a message already makes it less interesting.
func (c *Core) onKnown(from coterie.NodeID, m *message) {
	if len(m.ids) > 0 {
		c.confirm(from, func(sent id) bool { return sent == m.ids[len(m.ids)-1] })
	}
	for _, known := range m.ids {
		if r := c.store.byID[known]; r != nil {
			r.interest--
		}
	}
	c.cool()
}

// cool drops the messages that are of no more interest, and the messages that are not kept any more.
func (c *Core) cool() {
	c.hot = slices.DeleteFunc(c.hot, func(r *rumor) bool {
		return r.interest <= 0 || r.rounds <= 0 || c.store.byID[r.id] != r
	})
}

package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// passes reports whether the gate lets a message in. A few messages count in no quorum, and are needed before the sender is Open.
func (c *Core) passes(from coterie.NodeID, tag greeting.Tag, m *message) bool {
	switch c.peers.Judge(from, tag) {
	case greeting.Open:
		return true
	case greeting.Stale, greeting.Mending: // a node that has lost its disk learns, reads, and tells Reconfigure how far it is
		m.willing = false
		return m.kind == kindLearn || m.kind == kindRead || m.kind == kindPromise && m.poll
	case greeting.Unjudged: // this node may lack the address of its leader
		return m.kind == kindSnapshot && len(m.body) == 0 && (c.folder.Group != 0 || c.folder.Starts == 0)
	case greeting.Refused:
		c.metrics.Foreign++
	}
	return false
}

// flushGate sends the greetings that are due, and saves the folders that they have shown.
func (c *Core) flushGate() {
	c.peers.Ready(c.origin.Add(c.now), &c.out)
	if m, ok := c.peers.Changed(); ok {
		c.folder.memory = m
		c.saveFolder()
	}
}

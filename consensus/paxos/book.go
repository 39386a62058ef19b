package paxos

import (
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
)

// departed is an event: the transport is to forget this node, until an event names the node again.
type departed coterie.NodeID

// book lists the nodes whose addresses the transport has got. A node departs when it is no member and has been silent for some
// election time-outs. Its next message brings its address back: this log may be behind, and the node may be the leader by now.
type book struct {
	listings map[coterie.NodeID]*listing
	due      instant // when to look for departures
}

type listing struct {
	address string
	needed  instant // when the node was last a member, or sent a message
	gone    bool    // the node has departed
}

// enterInBook notes the members that an event gives to the transport.
func (c *Core) enterInBook(members []Member) {
	for _, m := range members {
		if old := c.book.listings[m.ID]; old != nil && m.Address == "" {
			c.keepInBook(m.ID) // the event does not bring back the address of a node that has departed
			m.Address = old.address
		}
		c.book.listings[m.ID] = &listing{address: m.Address, needed: c.now}
	}
}

// keepInBook notes a message of a node.
func (c *Core) keepInBook(id coterie.NodeID) {
	l := c.book.listings[id]
	if l == nil {
		return
	}
	if l.gone {
		c.out.Emit(located{{id, l.address}})
	}
	l.needed, l.gone = c.now, false
}

// departFormer tells the transport of the removed and the refused nodes that have fallen silent.
func (c *Core) departFormer() {
	if c.now < c.book.due || c.lead != nil && c.lead.change != nil {
		return
	}
	c.book.due = c.now + c.cfg.ElectionTimeout
	members := c.memberIDs()
	for _, id := range slices.Sorted(maps.Keys(c.book.listings)) {
		switch l := c.book.listings[id]; {
		case slices.Contains(members, id):
			l.needed = c.now
		case !l.gone && c.now >= l.needed+patience*c.cfg.ElectionTimeout:
			l.gone = true
			c.out.Emit(departed(id))
		case l.gone && len(c.book.listings) > maxMet:
			delete(c.book.listings, id)
		}
	}
}

package gated

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// Ungated is an event: for a minute the node has not met a member with a Gate under these names. So it remembers no directories.
type Ungated struct{ Peers []coterie.NodeID }

const ungatedAfter = time.Minute

// settle gives the directory its identity as soon as all members have a Gate.
// An earlier release cannot read the record of that identity, so an earlier record would bar a downgrade.
func (c *Core) settle() {
	if c.gate.Len() > 0 { // a node alone may yet join nodes of an earlier release
		c.gate.Settle()
	}
	if c.gate.Settled() && !c.record.HasIdentity() && !c.stopped {
		c.beginIncarnation()
	}
}

// noteMissingHandshake ends the wait for verdicts if a member speaks without a handshake. An older release gives no verdict.
func (c *Core) noteMissingHandshake(id coterie.NodeID) {
	news := c.gate.NoteMissingHandshake(id)
	if news {
		c.review()
	}
}

// warnUngated names the members that keep the directory from getting its identity.
func (c *Core) warnUngated() {
	c.warnAt = time.Time{}
	var missing []coterie.NodeID
	for m := range c.gate.Members() {
		if !m.Handshake.Has(greeting.Gates) {
			missing = append(missing, m.ID)
		}
	}
	if missing != nil {
		c.out.Emit(Ungated{missing})
	}
}

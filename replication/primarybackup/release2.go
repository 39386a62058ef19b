package primarybackup

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// ungated reports whether a member runs release 2.
func (c *Core) ungated(id coterie.NodeID) bool {
	g, hasHandshake := c.identity.gate.Find(id)
	return hasHandshake && !g.Has(greeting.Gates) && !c.identity.memory.Settled
}

// servesRecoveryOfRelease2 is servesRecovery for a Stale node. A node of release 2 cannot say that it has saved its loss.
func (c *Core) servesRecoveryOfRelease2(from coterie.NodeID, m header) bool {
	return c.ungated(from) && c.servesRecovery(from, m)
}

// answersOutdatedPrimary selects the responses of release 2 that an outdated primary without an identity needs; see abdicates.
func (c *Core) answersOutdatedPrimary(from coterie.NodeID, m header) bool {
	isResponse := m.kind == kindSealed || m.kind == kindRejected
	return isResponse && c.identity.outdated && c.ungated(from) && c.rival(greeting.ID(m.group)) == ""
}

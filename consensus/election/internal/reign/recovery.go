package reign

import (
	"time"

	"github.com/coterie-go/coterie"
)

// unseenClaims is how many claims a node skips after it has lost its disk. It may have made claims that no reachable peer has
// heard of, and an election asks no quorum that could know them.
const unseenClaims = 1 << 10

// recoverer recovers a node that has lost its disk, as a gated.Recoverer. The mark is the greatest epoch heard of.
type recoverer struct{ core *Core }

func (m recoverer) Mark(coterie.NodeID) uint64 { return m.core.seen }

// Recover needs one peer. It saves the new bound as an epoch without a leader, so that the bound survives a restart.
func (m recoverer) Recover(now time.Time, _ uint64, marks map[coterie.NodeID]uint64) bool {
	if len(marks) == 0 {
		return false
	}
	c := m.core
	for _, epoch := range marks {
		c.See(min(epoch, maxEpoch))
	}
	c.See(min(c.seen/maxPeers*maxPeers+unseenClaims*claim, maxEpoch-2*claim))
	c.resign(c.seen)
	if c.started {
		c.alg.Settled()
		c.alg.Start(now)
	}
	return true
}

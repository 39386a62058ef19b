package centralized

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

const incarnationBits = 64 - requestBits

// recoverer recovers a node that has lost its disk, as a gated.Recoverer. The node has forgotten its promise and the
// number of its incarnation. A mark has the highest epoch that a peer has heard of, and the incarnation that its desk knows.
type recoverer struct{ core *Core }

func (m recoverer) Mark(lost coterie.NodeID) uint64 {
	c := m.core
	mark := c.seen << incarnationBits
	if place, ok := slices.BinarySearch(c.peers, lost); ok && c.desk != nil {
		mark |= c.desk.followers[place].number >> requestBits
	}
	return mark
}

// Recover waits for one other node of each majority: one of them has promised every epoch that this node has helped to open. If
// no peer is ever given up, it waits for all. A coordinator that gave no mark reports the loss again when it meets this node.
func (m recoverer) Recover(now time.Time, _ uint64, marks map[coterie.NodeID]uint64) bool {
	c := m.core
	need := min(len(c.peers)-len(c.peers)/2, len(c.peers)-1)
	if c.cfg.Lost < 0 {
		need = len(c.peers) - 1
	}
	if len(marks) < need {
		return false
	}
	for _, mark := range marks {
		c.see(min(mark>>incarnationBits, maxEpoch))
		c.incarnation = max(c.incarnation, mark&(1<<incarnationBits-1))
	}
	c.incarnation++
	c.overtaken(now, c.seen)
	c.promise(c.seen)
	c.forfeit(now, maxEpoch+1) // the coordinator ends the holdings of earlier incarnations
	for _, r := range c.waiting() {
		c.ask(now, r)
	}
	return true
}

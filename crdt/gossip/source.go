package gossip

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// source is the peer from which a new dynamic node gets its first state. Other peers get no digest meanwhile, because each
// of them would respond with the whole state too.
type source struct {
	id       coterie.NodeID // empty while the node has no source
	progress time.Time      // when the peer was chosen, or has last sent a part
	asked    time.Time      // when the peer last got a digest
	merged   bool           // the state of some peer was merged
	done     bool           // such a peer had caught up, so the node needs no more source
}

// sourceIntervals is the number of anti-entropy intervals without progress after which all peers get digests.
const sourceIntervals = 3

// awaitsSource reports whether a new node still relies on its source alone.
func (c *Core) awaitsSource() bool {
	return c.source.id != "" && c.now.Sub(c.source.progress) < sourceIntervals*c.cfg.AntiEntropy
}

// chooseSource asks a peer for its state, if this node needs a source and has none. Only the first source may be catching
// up itself. After a restart of the whole group, all nodes with a journal are.
func (c *Core) chooseSource() {
	s := &c.source
	if !c.cfg.Dynamic || s.done || s.id != "" || c.failed != nil {
		return
	}
	i := slices.IndexFunc(c.peers, func(p peer) bool { return c.mayAddress(&p) && (!p.catchingUp || !s.merged) })
	if i >= 0 {
		*s = source{id: c.peers[i].id, progress: c.now, merged: s.merged}
		c.compare(&c.peers[i])
	}
}

// ask reports whether a peer may get a digest now.
func (s *source) ask(id coterie.NodeID, now time.Time, pause time.Duration) bool {
	if id != s.id || now.Sub(s.asked) < pause {
		return false
	}
	s.asked = now
	return true
}

func (s *source) onPart(from coterie.NodeID, now time.Time) {
	if from == s.id {
		s.progress = now
	}
}

// onIncluded notes that a peer's state was merged, and reports whether that has released the source.
//
// Suppose that two pods start together, and compare their empty states first. If that were enough, each would then ask all
// old pods at once.
func (s *source) onIncluded(from coterie.NodeID, catchingUp bool) (released bool) {
	s.merged = true
	s.done = s.done || !catchingUp
	released = s.id != "" && (s.done || from == s.id)
	if released {
		s.id = ""
	}
	return released
}

// onRemoved lets the node choose another source.
func (s *source) onRemoved(id coterie.NodeID) {
	if id == s.id {
		s.id = ""
	}
}

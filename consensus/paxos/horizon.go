package paxos

import "github.com/coterie-go/coterie"

// horizon bounds the configurations in which a previous disk of this node can have voted. It is the slot of a linearizable read
// that began after this node's start. A configuration is chosen before any vote in it, so the read covers them all.
// Leaders of every release respond to such a read.
//
// Suppose that d is added, helps to choose x, and is wiped. While d learns the log again, it passes the slots before its addition.
// If d took these members for the current ones, it would vote as a new node, and its promise would hide x.
type horizon struct {
	*identity
	known bool
	slot  uint64
	due   instant // the earliest time of the next request
}

// reached reports whether this node has learned all slots through the horizon.
func (h *horizon) reached() bool { return h.known && h.state.chosen >= h.slot }

// request asks a presumed leader for the horizon, unless the horizon is known.
func (h *horizon) request(leader coterie.NodeID) {
	if h.known || h.state.now < h.due {
		return
	}
	h.due = h.state.now + h.state.cfg.HeartbeatInterval/2
	h.state.net.send(leader, &message{kind: kindRead, ballot: h.state.promised, epoch: uint64(h.folder.Incarnation())})
}

// handleReply takes the response to a read.
func (h *horizon) handleReply(m *message) {
	// A late response to a previous disk may precede the addition of that disk.
	if m.leading && m.epoch == uint64(h.folder.Incarnation()) && !h.known {
		h.known = true
		h.slot = m.chosen
	}
}

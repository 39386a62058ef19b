package greeting

// A handshake may arrive long after its sender has stopped. Suppose that b is wiped twice, and its third disk is proved at
// position 9. At position 12, a late handshake of the second disk arrives. If this node took that disk for the newest one, it
// would demand a proof after 12, and condemn the healthy third disk.
//
// So a start of a peer outdates other disks only after it has responded to a handshake that this node made after hearing of it.

// probe finds out whether a start of a peer was still running when this node heard of it.
type probe struct {
	incarnation ID
	serial      uint64 // the serial of this node's handshake at that time
	position    uint64 // the progress of the group at that time
	running     bool   // the start has responded to a later handshake
	undated     bool   // its directory is the known one, and directoryHistory lacks position
}

// note takes the newest handshake of a peer. serial and position are this node's current values.
func (p *probe) note(q *peer, serial, position uint64) {
	if p.incarnation != q.said.Incarnation() {
		*p = probe{incarnation: q.said.Incarnation(), serial: serial, position: position}
	}
	if q.answered && serial > p.serial {
		p.running = true
	}
}

func (p *probe) requestDate() { p.undated = true }

// confirmRunning reports whether the newest start of a peer has passed its probe. It begins the probe if necessary.
func (g *Gate) confirmRunning(q *peer, s *sender) bool {
	if s.probe.running {
		return true
	}
	// Only this peer is asked. Otherwise one restart would cost a handshake between each pair of members.
	if g.self.serial == s.probe.serial || q.answered {
		g.self.serial++
		g.sum = checksum(&g.self)
		g.quiet = false
		q.askAgain(g.cfg.Retry)
	}
	return false
}

// dateDirectory notes the position at which the known directory of a peer was met, once that is certain.
func (g *Gate) dateDirectory(q *peer, s *sender) {
	if s.probe.undated && s.probe.position > s.history.since && g.confirmRunning(q, s) {
		s.history.advance(s.probe.position)
		g.changed = true
	}
}

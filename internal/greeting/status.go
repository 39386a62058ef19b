package greeting

// status is the part of a handshake that a Gate adds. It travels as a limit, so that no peer compares it.
type status struct {
	lost    bool   // it has saved that its disk does not count
	settled bool   // see Gate.SetSettled
	proved  uint64 // the position at which its last loss ended; 0 if there was none
}

const statusName = "coterie.gate"

// The low bits of the limit. The position is in the others.
const (
	statusLost = 1 << iota
	statusSettled
	statusBits = iota
)

func (s status) setting() Setting {
	limit := s.proved << statusBits
	// Without this bit, a peer that knows no later directory would count the votes of the lost disk.
	if s.lost {
		limit |= statusLost
	}
	if s.settled {
		limit |= statusSettled
	}
	return Setting{Name: statusName, Limit: limit}
}

// SetSettled sets a claim in this node's handshake, which is true by default. A Byzantine protocol withholds the claim until its
// replicas have agreed on their limits. A node of release 7 that hears the claim gives its directory an identity.
func (g *Gate) SetSettled(settled bool) {
	g.own.settled = settled
	g.changed = true
	g.announce()
}

// SettledPeers returns the number of peers that make the claim of [Gate.SetSettled].
func (g *Gate) SettledPeers() (n int) {
	for _, q := range g.peers {
		if statusOf(&q.said).settled {
			n++
		}
	}
	return n
}

func statusOf(g *Handshake) status {
	s, _ := find(g.Settings, statusName)
	return status{lost: s.Limit&statusLost != 0, settled: s.Limit&statusSettled != 0, proved: s.Limit >> statusBits}
}

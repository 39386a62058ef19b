package greeting

import "github.com/coterie-go/coterie"

// This file serves the protocols without a Group that hold a Gate themselves, because their earlier releases greeted. As with a
// Guard, the known folders stand for the identity of the group.

// Counts reports whether a member belongs to this node's group, as far as its newest greeting shows. The protocol neither sends
// to any other member, nor takes its messages. The next Ready greets such a member again. Counts is true for all other names.
func (g *Gate) Counts(id coterie.NodeID) bool {
	switch q := g.find(id); {
	case q == nil:
		return true
	case q.refused != nil:
		return false
	case q.adopt, q.heard != 0 && !q.disk.Lost(), q.known.Disk == 0 && !g.own.settled:
		return true
	}
	g.Ask(id)
	return false
}

// Ask makes the next Ready greet a node again, as a dropped message of that node does.
func (g *Gate) Ask(id coterie.NodeID) { g.issue(id).ask, g.asking = true, true }

// accepts reports whether a member with another folder may replace its known folder; see Config.Mutual. A member that has not
// judged this node yet gets no verdict, which would send it on its way back once more.
func (g *Gate) accepts(q *peer) bool {
	if !g.cfg.Mutual {
		return true
	}
	q.withheld = q.ours == UnknownDisk
	if q.withheld || q.ours.Lost() {
		return false
	}
	q.owed, g.quiet = true, false
	return true
}

// Known returns the known folder of a peer, or the zero value.
func (m *Memory) Known(id coterie.NodeID) Folder {
	for _, r := range m.peers {
		if r.id == id {
			return r.folder
		}
	}
	return Folder{}
}

// Add adds the known folder of a peer, from a record with a layout of its own.
func (m *Memory) Add(id coterie.NodeID, known Folder) {
	m.peers = append(m.peers, remembrance{id: id, folder: known})
}

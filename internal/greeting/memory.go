package greeting

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Memory is the knowledge of a Gate that must survive a restart. A protocol stores it in a record that releases 1 and 2 cannot
// read, so a Gate gives it out only after [Gate.Settle].
type Memory struct {
	proved uint64 // see Gate.Prove
	peers  []remembrance
}

// remembrance is the known folder of one peer.
type remembrance struct {
	id     coterie.NodeID
	folder Folder
	since  uint64 // see pass
}

// Append appends the encoded Memory to a record.
func (m *Memory) Append(b []byte) []byte {
	b = wire.AppendUvarint(wire.AppendUvarint(b, m.proved), uint64(len(m.peers)))
	for i := range m.peers {
		r := &m.peers[i]
		b = wire.AppendUvarint(r.folder.Append(wire.AppendString(b, r.id)), r.since)
	}
	return b
}

// ReadMemory reads the output of Append. If it is malformed, the Reader has the error.
func ReadMemory(r *wire.Reader) *Memory {
	m := &Memory{proved: r.Uvarint()}
	for range r.Count(20) {
		m.peers = append(m.peers, remembrance{coterie.NodeID(r.String()), ReadFolder(r), r.Uvarint()})
	}
	return m
}

// Changed returns the Memory if it has changed since the last call, and else nil. Call it after [Gate.Ready], and save the Memory
// in the same batch: no verdict leaves before its reason is durable.
func (g *Gate) Changed() *Memory {
	if !g.changed || !g.own.settled {
		return nil
	}
	g.changed = false
	m := &Memory{proved: g.own.proved}
	for _, q := range g.peers {
		if q.known.Disk != 0 {
			m.peers = append(m.peers, remembrance{q.id, q.known, g.issue(q.id).since})
		}
	}
	return m
}

// Restore takes back the Memory of an earlier incarnation. Call it in the first batch, after Greet and Say. nil changes nothing.
func (g *Gate) Restore(m *Memory) {
	if m == nil {
		return
	}
	for _, r := range m.peers {
		if q := g.find(r.id); q != nil && (r.folder.Group == 0 || r.folder.Group == g.self.Group) {
			q.known, g.issue(r.id).since = r.folder, r.since
		}
	}
	g.own.proved, g.own.settled = m.proved, true
	g.announce()
}

// Settle finds out whether all members have a Gate. From then on no node goes back to an earlier release, and [Gate.Changed] gives
// out the Memory. It asks the members twice, because one of them may have gone back since it greeted.
//
// Call it from time to time on a node that knows the present members. The other nodes learn the result from its greeting.
func (g *Gate) Settle() {
	if g.own.settled {
		return
	}
	for _, q := range g.peers {
		if !standingOf(&q.said).gated || q.refused != nil {
			g.renewed = false
			return
		}
		if q.stale {
			return
		}
	}
	if !g.renewed {
		g.renewed = true
		g.Renew()
		return
	}
	g.own.settled, g.changed = true, true
	g.announce()
}

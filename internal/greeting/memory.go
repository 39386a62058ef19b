package greeting

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Memory is the knowledge of a Gate that must survive a restart. The zero value knows nothing.
type Memory struct {
	// Settled says that no member can go back to an earlier release, see [Gate.Settle]. Until then a protocol stores only what
	// that release reads: nothing, or the output of AppendFolders.
	Settled bool

	proved uint64 // see Gate.Prove
	peers  []remembrance
}

// remembrance is the known folder of one peer.
type remembrance struct {
	id     coterie.NodeID
	folder Folder
	since  uint64 // see pass
}

// AppendFolders appends the known folders to a record.
func (m *Memory) AppendFolders(b []byte) []byte {
	b = wire.AppendUvarint(b, uint64(len(m.peers)))
	for i := range m.peers {
		b = m.peers[i].folder.Append(wire.AppendString(b, m.peers[i].id))
	}
	return b
}

// ReadFolders reads the output of AppendFolders. If it is malformed, the Reader has the error.
func ReadFolders(r *wire.Reader) (m Memory) {
	for range r.Count(2) {
		m.peers = append(m.peers, remembrance{id: coterie.NodeID(r.String()), folder: ReadFolder(r)})
	}
	return m
}

// Append appends a Settled Memory to a record: the folders, and the positions of proofs.
func (m *Memory) Append(b []byte) []byte {
	b = wire.AppendUvarint(m.AppendFolders(b), m.proved)
	for i := range m.peers {
		b = wire.AppendUvarint(b, m.peers[i].since)
	}
	return b
}

// ReadMemory reads the output of Append. If it is malformed, the Reader has the error.
func ReadMemory(r *wire.Reader) Memory {
	m := ReadFolders(r)
	m.Settled, m.proved = true, r.Uvarint()
	for i := range m.peers {
		m.peers[i].since = r.Uvarint()
	}
	return m
}

// Check returns an error if the Memory belongs to another node: it lists this node as a peer. Call it during the replay.
func (m *Memory) Check(self coterie.NodeID) error {
	if slices.ContainsFunc(m.peers, func(r remembrance) bool { return r.id == self }) {
		return fmt.Errorf("the journal belongs to a peer of node %q: give each node its own", self)
	}
	return nil
}

// Changed returns the Memory if it has changed since the last call. Call it after [Gate.Ready], and save the Memory in the same
// batch: no verdict leaves before its reason is durable.
func (g *Gate) Changed() (m Memory, ok bool) {
	if !g.changed {
		return m, false
	}
	g.changed, m.Settled, m.proved = false, g.own.settled, g.own.proved
	for _, q := range g.peers {
		if q.known.Disk != 0 {
			m.peers = append(m.peers, remembrance{q.id, q.known, g.issue(q.id).since})
		}
	}
	return m, true
}

// Restore takes back the Memory of an earlier incarnation. Call it in the first batch, after Greet and Say.
func (g *Gate) Restore(m Memory) {
	for _, r := range m.peers {
		if q := g.find(r.id); q != nil && (r.folder.Group == 0 || r.folder.Group == g.self.Group) {
			q.known, g.issue(r.id).since = r.folder, r.since
		}
	}
	g.own.proved, g.own.settled = m.proved, m.Settled
	g.announce()
}

// resume is Restore for a group in which only nodes with a Gate ever named a folder.
func (g *Gate) resume(m Memory) {
	g.Restore(m)
	for _, q := range g.peers {
		g.expectGate(q)
	}
}

// expectGate lets the first messages to a known peer leave in envelopes. It is right if only nodes with a Gate ever named a folder.
func (g *Gate) expectGate(q *peer) {
	if q.known.Disk != 0 {
		p := g.issue(q.id)
		p.gated, p.said.Disk = true, q.known.Disk
	}
}

// Greet sets the members. It forgets the folders of all other nodes, so a node that was removed may return with another disk.
func (g *Gate) Greet(ids ...coterie.NodeID) {
	for _, q := range g.peers {
		if q.known.Disk != 0 && !slices.Contains(ids, q.id) {
			g.issue(q.id).since, g.changed = 0, true
		}
	}
	g.Peers.Greet(ids...)
}

// Settle finds out whether all members have a Gate. From then on no node goes back to an earlier release, and the Memory is
// Settled. It asks the members twice, because one of them may have gone back since it greeted.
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

// settledPeers returns the number of peers that claim to be Settled.
func (g *Gate) settledPeers() (n int) {
	for _, q := range g.peers {
		if standingOf(&q.said).settled {
			n++
		}
	}
	return n
}

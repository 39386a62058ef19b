package greeting

import "github.com/coterie-go/coterie"

// A node that has started on an unmounted volume may return on its former disk. That is safe only if the new disk has never counted.
// Suppose that b's new disk is proved and acknowledges entry 9. The former disk lacks that entry, so it must not vote again.

// folderHistory dates the known folder of a peer. It keeps the folder before that only while the successor cannot have counted.
type folderHistory struct {
	since  uint64      // the position at which the known folder was met or proved; only a later proof replaces that folder
	former *formerDisk // nil unless the known folder was Recovering when it was met
}

// formerDisk is the knowledge that a Recovering folder has replaced.
type formerDisk struct {
	folder    Folder
	since     uint64
	successor ID
	asked     bool // all peers were greeted again since
	retracted bool // folder is the known folder again
}

func (h *folderHistory) reset(since uint64) { h.since = since }

// advance never goes back, or the outdated proof of an older copy would count; see Gate.mayReplaceFolder.
func (h *folderHistory) advance(position uint64) { h.since = max(h.since, position) }

// retracted reports whether the former folder is the known one again.
// If Gate.Commit missed that, the folder could vote without the entries that its successor acknowledges.
func (h *folderHistory) retracted() bool { return h.former != nil && h.former.retracted }

func (h *folderHistory) dropFormer() { h.former = nil }

// follow takes the newest greeting of a peer. before is the known folder before that greeting.
//
// It drops the former folder once a successor may have counted. Retract could otherwise let that folder vote without the entries that
// the successor has acknowledged.
func (h *folderHistory) follow(q *peer, before Folder, recovering bool) {
	switch {
	case !recovering:
		if !q.disk.Lost() { // the present folder counts
			h.dropFormer()
		}
	case h.former == nil:
		if q.known.Disk != before.Disk {
			h.former = &formerDisk{folder: before, since: h.since, successor: q.known.Disk}
		}
	case h.former.retracted:
		q.remember(before)
	case h.former.successor != q.said.Disk: // this is a third disk, and the successor may have counted meanwhile
		h.dropFormer()
	}
}

// askOnce reports true once for each former folder.
// Without that question, an old verdict could let the folder vote without acknowledged entries; see Gate.stillRecovers.
func (h *folderHistory) askOnce() bool {
	if h.former == nil || h.former.asked {
		return false
	}
	h.former.asked = true
	return true
}

// retract returns the former folder, which is the known folder from now on.
func (h *folderHistory) retract() Folder {
	h.former.retracted = true
	h.since = h.former.since
	return h.former.folder
}

// Retract lets the Recovering peers return on their former folders, if so many disks are lost that no proof can succeed. The function
// provable says whether the sound nodes are enough for a proof. last is the end of the log. Call Retract after each greeting.
//
// An old verdict may have missed a proof. So the peers are asked again, and must all still be Recovering.
func (g *Gate) Retract(last uint64, provable func(sound func(coterie.NodeID) bool) bool) {
	// While a proof can succeed, a new disk may acknowledge entries. Its former disk would vote without them.
	if provable(func(id coterie.NodeID) bool { return !g.recovers(id) }) {
		return
	}
	for _, s := range g.senders.all {
		first := s.history.askOnce()
		// Only a new greeting makes the peers answer again, see stillRecovers.
		if first {
			g.announce()
		}
	}
	if provable(func(id coterie.NodeID) bool { return !g.stillRecovers(id) }) {
		return
	}
	for _, q := range g.peers {
		if !g.stillRecovers(q.id) {
			continue
		}
		if h := &g.sender(q.id).history; h.former != nil && !h.retracted() {
			q.remember(h.retract())
			g.retracted = true
			g.stalledAt = last
			g.changed = true
		}
	}
}

// recovers reports whether a node is Recovering.
// If a sound node passed for that, Retract could let a former disk vote without acknowledged entries.
func (g *Gate) recovers(id coterie.NodeID) bool {
	return g.Verdict(id) == Recovering || (id == g.cfg.ID && g.own.lost)
}

// stillRecovers reports whether a node was Recovering when it answered this node's newest greeting. Suppose that b was proved while
// this node was cut off. By the old verdict, b's former disk could return without the entries that b has acknowledged since.
func (g *Gate) stillRecovers(id coterie.NodeID) bool {
	q := g.find(id)
	current := id == g.cfg.ID || (q != nil && q.answered)
	return current && g.recovers(id)
}

// Commit undoes a retraction once the group commits again, because a new folder can then be proved.
//
// Suppose that the new disk of b is proved, and acknowledges entry 9. Under the retraction, its former disk could vote without entry 9.
func (g *Gate) Commit(position uint64) {
	if !g.retracted || position <= g.stalledAt {
		return
	}
	g.retracted = false
	for _, q := range g.peers {
		if p := g.senders.find(q.id); p != nil && p.history.retracted() {
			if p.verdict == Recovering {
				q.remember(q.said.Folder)
				g.changed = true
			}
			p.history.dropFormer()
		}
	}
}

// Retire refuses the known folder of a peer, because the disk successor may count from a position on. From then on the peer needs
// a proof. A folder that was met or proved after that position stays.
//
// Suppose that the new disk of b helps to choose x, and b then returns on its former disk. Its promise would hide x.
func (g *Gate) Retire(id coterie.NodeID, successor ID, position uint64) {
	q := g.find(id)
	if q == nil || q.known.Disk == 0 || q.known.Disk == successor || g.sender(id).history.since >= position {
		return
	}
	q.remember(Folder{Group: q.known.Group, Disk: ^successor}) // no node has this disk
	g.changed = true
	// The former disk may run now, and would stay Open until its next greeting.
	if g.greetedInGroup(q) {
		q.compareFolder(g.cfg.Lone)
		g.judgeMember(q, q.known)
		g.greetNow(q)
	}
}

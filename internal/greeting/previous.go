package greeting

import "github.com/coterie-go/coterie"

// A node that has started on an unmounted volume may return on its previous disk. That is safe only if the new disk has never counted.
// Suppose that b's new disk is proved and acknowledges entry 9. The previous disk lacks that entry, so it must not vote again.

// directoryHistory dates the known directory of a peer. It keeps the directory before that only while the successor cannot have counted.
type directoryHistory struct {
	since    uint64        // the position at which the known directory was met or proved; only a later proof replaces that directory
	previous *previousDisk // nil unless the known directory was Recovering when it was met
}

// previousDisk is the knowledge that a Recovering directory has replaced.
type previousDisk struct {
	directory Directory
	since     uint64
	successor ID
	asked     bool // all peers got another handshake since
	retracted bool // directory is the known directory again
}

func (h *directoryHistory) reset(since uint64) { h.since = since }

// advance never goes back, or the outdated proof of an older copy would count; see Gate.mayReplaceDirectory.
func (h *directoryHistory) advance(position uint64) { h.since = max(h.since, position) }

// retracted reports whether the previous directory is the known one again.
// If Gate.Commit missed that, the directory could vote without the entries that its successor acknowledges.
func (h *directoryHistory) retracted() bool { return h.previous != nil && h.previous.retracted }

func (h *directoryHistory) dropPrevious() { h.previous = nil }

// follow takes the newest handshake of a peer. before is the known directory before that handshake.
//
// It drops the previous directory once a successor may have counted. Retract could otherwise let that directory vote without the entries that
// the successor has acknowledged.
func (h *directoryHistory) follow(q *peer, before Directory, recovering bool) {
	switch {
	case !recovering:
		if !q.disk.Lost() { // the current directory counts
			h.dropPrevious()
		}
	case h.previous == nil:
		if q.known.Disk != before.Disk {
			h.previous = &previousDisk{directory: before, since: h.since, successor: q.known.Disk}
		}
	case h.previous.retracted:
		q.remember(before)
	case h.previous.successor != q.said.Disk: // this is a third disk, and the successor may have counted meanwhile
		h.dropPrevious()
	}
}

// askOnce reports true once for each previous directory.
// Without that question, an old verdict could let the directory vote without acknowledged entries; see Gate.stillRecovers.
func (h *directoryHistory) askOnce() bool {
	if h.previous == nil || h.previous.asked {
		return false
	}
	h.previous.asked = true
	return true
}

// retract returns the previous directory, which is the known directory from now on.
func (h *directoryHistory) retract() Directory {
	h.previous.retracted = true
	h.since = h.previous.since
	return h.previous.directory
}

// Retract lets the Recovering peers return on their previous directories, if so many disks are lost that no proof can succeed. The function
// provable says whether the healthy nodes are enough for a proof. last is the end of the log. Call Retract after each handshake.
//
// An old verdict may have missed a proof. So the peers are asked again, and must all still be Recovering.
func (g *Gate) Retract(last uint64, provable func(healthy func(coterie.NodeID) bool) bool) {
	// While a proof can succeed, a new disk may acknowledge entries. Its previous disk would vote without them.
	if provable(func(id coterie.NodeID) bool { return !g.recovers(id) }) {
		return
	}
	for _, s := range g.senders.all {
		first := s.history.askOnce()
		// Only a new handshake makes the peers answer again, see stillRecovers.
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
		if h := &g.sender(q.id).history; h.previous != nil && !h.retracted() {
			q.remember(h.retract())
			g.retracted = true
			g.stalledAt = last
			g.changed = true
		}
	}
}

// recovers reports whether a node is Recovering.
// If a healthy node passed for that, Retract could let a previous disk vote without acknowledged entries.
func (g *Gate) recovers(id coterie.NodeID) bool {
	return g.Verdict(id) == Recovering || (id == g.cfg.ID && g.own.lost)
}

// stillRecovers reports whether a node was Recovering when it answered this node's newest handshake. Suppose that b was proved while
// this node was cut off. By the old verdict, b's previous disk could return without the entries that b has acknowledged since.
func (g *Gate) stillRecovers(id coterie.NodeID) bool {
	q := g.find(id)
	current := id == g.cfg.ID || (q != nil && q.answered)
	return current && g.recovers(id)
}

// Commit undoes a retraction once the group commits again, because a new directory can then be proved.
//
// Suppose that the new disk of b is proved, and acknowledges entry 9. Under the retraction, its previous disk could vote without entry 9.
func (g *Gate) Commit(position uint64) {
	if !g.retracted || position <= g.stalledAt {
		return
	}
	g.retracted = false
	for _, q := range g.peers {
		if p := g.senders.find(q.id); p != nil && p.history.retracted() {
			if p.verdict == Recovering {
				q.remember(q.said.Directory)
				g.changed = true
			}
			p.history.dropPrevious()
		}
	}
}

// Retire rejects the known directory of a peer, because the disk successor may count from a position on. From then on the peer needs
// a proof. A directory that was met or proved after that position stays.
//
// Suppose that the new disk of b helps to choose x, and b then returns on its previous disk. Its promise would hide x.
func (g *Gate) Retire(id coterie.NodeID, successor ID, position uint64) {
	q := g.find(id)
	if q == nil || q.known.Disk == 0 || q.known.Disk == successor || g.sender(id).history.since >= position {
		return
	}
	q.remember(Directory{Group: q.known.Group, Disk: ^successor}) // no node has this disk
	g.changed = true
	// The previous disk may run now, and would stay Open until its next handshake.
	if g.handshakeInGroup(q) {
		q.compareDirectory(g.cfg.Lone)
		g.judgeMember(q, q.known)
		g.handshakeNow(q)
	}
}

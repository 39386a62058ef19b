package greeting

import "github.com/coterie-go/coterie"

// A node that has started on an unmounted volume may return on its former disk. That is safe only if the new disk has never counted.

// formerDisk is the knowledge that a Recovering folder has replaced.
type formerDisk struct {
	folder    Folder
	since     uint64
	successor ID
	asked     bool // all peers were greeted again since
	retracted bool // folder is the known folder again
}

// Retract lets the Recovering peers return on their former folders, if so many disks are lost that no proof can succeed. The function
// provable says whether the sound nodes are enough for a proof. last is the end of the log. Call Retract after each greeting.
//
// An old verdict may have missed a proof. So the peers are asked again, and must all still be Recovering.
func (g *Gate) Retract(last uint64, provable func(sound func(coterie.NodeID) bool) bool) {
	mends := func(id coterie.NodeID) bool { return g.Verdict(id) == Recovering || (id == g.cfg.ID && g.own.lost) }
	if provable(func(id coterie.NodeID) bool { return !mends(id) }) {
		return
	}
	for _, p := range g.passes {
		if p.former != nil && !p.former.asked {
			p.former.asked = true
			g.announce()
		}
	}
	stillMends := func(id coterie.NodeID) bool {
		q := g.find(id)
		return mends(id) && (id == g.cfg.ID || (q != nil && q.answered))
	}
	if provable(func(id coterie.NodeID) bool { return !stillMends(id) }) {
		return
	}
	for _, q := range g.peers {
		if p := g.pass(q.id); stillMends(q.id) && p.former != nil && !p.former.retracted {
			q.known, p.since = p.former.folder, p.former.since
			p.former.retracted, g.retracted, g.changed = true, true, true
			g.stalledAt = last
		}
	}
}

// Commit undoes a retraction once the group commits again, because a new folder can then be proved.
func (g *Gate) Commit(position uint64) {
	if !g.retracted || position <= g.stalledAt {
		return
	}
	g.retracted = false
	for _, q := range g.peers {
		if p := g.pass(q.id); p != nil && p.former != nil && p.former.retracted {
			if p.verdict == Recovering {
				q.known, g.changed = q.said.Folder, true
			}
			p.former = nil
		}
	}
}

// Retire refuses the known folder of a peer, because the disk successor may count from a position on. From then on the peer needs
// a proof. A folder that was met or proved after that position stays.
func (g *Gate) Retire(id coterie.NodeID, successor ID, position uint64) {
	q := g.find(id)
	if q == nil || q.known.Disk == 0 || q.known.Disk == successor || g.issue(id).since >= position {
		return
	}
	q.known = Folder{Group: q.known.Group, Disk: ^successor} // no node has this disk
	g.changed = true
	if q.heard != 0 && !foreign(&g.self, &q.said) {
		q.judge(g.cfg.Lone)
		g.judgeMember(q, q.known)
		q.owed, g.quiet = true, false
	}
}

package raft

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// A voter whose disk was wiped, or replaced by an older copy, has forgotten votes and entries. If it counted, two leaders
// could have one term, and acknowledged entries could be lost. So the node does not vote, and marks its answers as lost.
// The leader sends it the log, and does not count it. The disk counts again when these conditions hold:
//
//  1. The leader has appended an entry E after it heard of the loss.
//  2. So many other voters have E that each majority that includes the lost node includes one of them too. These voters
//     are in the term of the leader then. Thus a forgotten vote or answer can elect no node and commit no entry any
//     more. A candidate of a later term that got the vote lacks E, and one of these voters refuses it.
//  3. The node has E, and with it all that it had ever acknowledged.
//
// By the same argument such a node may vote for a candidate for which so many others have voted. That matters where the
// others are no majority, as in a cluster of two.
//
// A new node starts in this state too, for it cannot know whether it had a disk before. Only nodes that found a cluster
// together skip it: an empty node votes for a candidate whose log is empty.

// empty reports whether nothing has ever been on this disk, as far as this node can tell.
func (c *Core) empty() bool {
	return c.ident.folder.Starts == 0 && c.log.last() == 0 && !c.ident.legacy
}

// enroll gives an empty disk its identity. The copies on the disk of a founder of the cluster count at once.
func (c *Core) enroll(founder bool) {
	c.ident.enroll(&c.rand, founder)
	c.saveBase()
	c.findSelf()
	c.introduceSelf()
}

// markDiskLost marks this node's disk as lost, because a peer knows of a newer state of the disk.
func (c *Core) markDiskLost() {
	if c.ident.folder.lost != 0 || c.empty() {
		return
	}
	if c.lead != nil {
		c.becomeFollower(c.term, "")
	}
	c.metrics.DiskLosses++
	c.ident.folder.Disk = 0
	c.enroll(false)
	c.resetTimeout()
}

// abstains reports whether this node must not vote for the sender of a request, because its disk may have been wiped.
func (c *Core) abstains(m *message) bool {
	return !m.backed && (c.ident.folder.lost != 0 || m.modern && c.empty() && (m.index > 0 || m.group != 0))
}

// pollFormer asks for the votes of the nodes that count only in the committed configuration. These votes elect no node,
// but they back this node.
func (c *Core) pollFormer(m *message) {
	for _, id := range c.former().Voters() {
		if id != c.cfg.ID && !slices.Contains(c.conf.System().Nodes(), id) {
			c.send(id, m)
		}
	}
}

// former returns the committed configuration, whose members a change may still need. The members from before a recovery are
// of another cluster, and no step waits for them.
func (c *Core) former() Membership {
	if m := c.membersAt(c.committed); m.Identity == c.conf.Identity {
		return m
	}
	return Membership{}
}

// askUnsure asks those again who abstained because of their disks, once enough others have voted for this node.
func (c *Core) askUnsure() {
	if len(c.election.unsure) == 0 || !c.meetsEveryMajority(c.election.backedBy) {
		return
	}
	m := message{kind: kindVote, term: c.term, index: c.log.last(), at: c.log.lastTerm(), backed: true}
	if c.role == PreCandidate {
		m.term, m.pre = c.term+1, true
	}
	for _, id := range c.election.unsure {
		c.send(id, &m)
	}
	c.election.unsure = c.election.unsure[:0]
	c.timer.postpone(c.now + c.timer.timeout) // The new question takes one more round trip.
}

// peerDisk is a leader's knowledge of the disk of a peer. A number that the peer has drawn names each loss.
type peerDisk struct {
	lost          uint64 // the present loss; 0 while the disk counts
	proof         uint64 // the index of the entry E for the present loss
	released      bool   // the leader has told the peer that its disk counts again
	recoveredLoss uint64 // the last loss from which the peer has recovered
}

func (d *peerDisk) beginLoss(loss, proof uint64) { d.lost, d.proof, d.released = loss, proof, false }

func (d *peerDisk) endLoss() { d.lost, d.recoveredLoss, d.released = 0, d.lost, false }

// checkDisk looks at the answer of a peer whose disk is lost, or was. It reports whether the answer counts for anything.
func (c *Core) checkDisk(p *peer, m *message) bool {
	switch m.lost {
	case p.disk.lost:
	case 0: // it is whole again, or this is late, and from before the loss
		if !p.disk.released {
			return false
		}
		p.disk.endLoss()
		p.match = 0 // the peer's entries count from this answer on
		c.out.Emit(DiskRestored{ID: p.id})
	case p.disk.recoveredLoss:
		return false // late
	default:
		p.match, p.round = 0, 0
		if p.mode == replicating {
			p.mode = probing
		}
		p.inflight.clear()
		c.metrics.LostDisks++
		c.log.append(consensus.Entry{Term: c.term, Internal: true})
		p.disk.beginLoss(m.lost, c.log.last())
		c.out.Emit(DiskLost{ID: p.id})
	}
	return true
}

// takeBack ends the loss of a peer that has returned on its former disk, before its new disk has counted.
func (c *Core) takeBack(p *peer) {
	if p.disk.lost == 0 || p.disk.released {
		return
	}
	p.disk.endLoss()
	p.match = 0
	if p.mode == replicating {
		p.probe(p.next)
	}
	c.out.Emit(DiskRestored{ID: p.id})
}

// restoreDisk tells a peer that its disk counts again, once that is proven.
func (c *Core) restoreDisk(p *peer) {
	if p.match >= p.disk.proof && (p.disk.released || c.proven(p)) {
		p.disk.released = true
		c.send(p.id, &message{kind: kindWhole, term: c.term, lost: p.disk.lost, index: p.disk.proof})
	}
}

// proven reports whether condition 2 holds.
func (c *Core) proven(p *peer) bool {
	has := func(id coterie.NodeID) bool {
		q := c.lead.find(id)
		return q != nil && q.disk.lost == 0 && q.match >= p.disk.proof
	}
	return c.committed >= p.disk.proof || c.meetsEveryMajority(has)
}

// meetsEveryMajority reports whether every majority, of the newest and of the committed configuration, that has a lost node has also
// one of the nodes for which has reports true. None of these is lost.
func (c *Core) meetsEveryMajority(has func(coterie.NodeID) bool) bool {
	for _, members := range [][]Member{c.conf.Members, c.conf.Outgoing, c.former().Members} {
		voters, have := 0, 0
		for i := range members {
			if members[i].votes() {
				voters++
				if has(members[i].ID) {
					have++
				}
			}
		}
		if 2*have < voters {
			return false
		}
	}
	return true
}

// handleWhole ends the loss. The node has a leader in this term, so it must not vote in it any more.
func (c *Core) handleWhole(from coterie.NodeID, m *message) {
	if from != c.leader || c.ident.folder.lost == 0 || m.lost != c.ident.folder.lost || c.log.last() < m.index {
		return
	}
	c.ident.folder.lost = 0
	if c.vote == "" {
		c.vote = from
	}
	// The proof counts only with the identity, and the leader may need this node for the commit that followIdentity awaits.
	if g, _ := c.peers.Find(from); c.group() == 0 && g.Group != 0 && uint64(g.Group) == c.conf.Identity {
		c.takeIdentity(c.conf.Identity)
	}
	c.peers.Prove(m.index)
	c.saveBase()
	c.adoptNewest()
}

// claim asks a peer whether it still has the entries that it acknowledged in this term. The leader asks after a refusal that
// contradicts an acknowledgement, because the refusal may be late.
func (c *Core) claim(p *peer) {
	if c.modern() {
		at, _ := c.log.term(p.match)
		c.send(p.id, &message{kind: kindClaim, term: c.term, index: p.match, at: at})
		return
	}
	// A node of release 1 cannot be asked. It gets the log again from where it is.
	p.match, p.mode = 0, probing
	p.inflight.clear()
}

// handleClaim compares the leader's memory with the log, which never shrinks within a term.
func (c *Core) handleClaim(from coterie.NodeID, m *message) {
	if from == c.leader && m.index > c.log.start && !c.log.matches(m.index, m.at) {
		c.markDiskLost()
	}
}

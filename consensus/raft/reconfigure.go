package raft

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// ConfigChanged is an event: the configuration that this node uses has changed, as it does when its entry is appended
// (§6), or that configuration has been committed.
type ConfigChanged struct {
	Index     uint64 // the index of its entry; the snapshot's index if it came with a snapshot
	Members   Membership
	Committed bool
}

// Introduced is an event: the members and their newest known addresses. It comes after each ConfigChanged, and when the
// leader sends members that this node's log does not have yet. Use Introduced only to reach the members.
type Introduced struct {
	Members Membership
}

// introduce sends the members and their addresses to a peer that has not answered in this term. The peer may have
// joined with an empty log, or its log may not name this leader. It could not answer then.
func (c *Core) introduce(p *peer) {
	for i := range c.conf.Members {
		if c.conf.Members[i].Address != "" {
			m := message{kind: kindIntroduce, term: c.term, members: c.conf.Membership}
			c.stamp(&m)
			c.trace(TraceSend, &m, p.id)
			c.out.SendEarly(p.id, c.encode(&m)) // as appends are, which must not overtake it
			return
		}
	}
}

func (c *Core) handleIntroduce(from coterie.NodeID, m *message) {
	if m.term == 0 { // the sender need not be a leader, see warnFounder and survey
		c.meetStranger(from, m)
		return
	}
	if c.lead != nil {
		return
	}
	c.adoptIdentity(m)
	if c.news.newIntroduction(m.members) {
		c.locate(m.members)
	}
	if _, member := m.members.Find(c.cfg.ID); !member && !m.members.Joint() {
		c.follow.expelled = true
		c.abandonProposals()
	}
}

// appendMembers appends a configuration and uses it from then on.
func (c *Core) appendMembers(m Membership) {
	e := consensus.Entry{Term: c.term, Internal: true, Command: encodeMembership(m)}
	c.log.append(e)
	c.apply.pending += len(e.Command)
	c.metrics.ConfigChanges++
	c.adopt(c.log.last())
	if !m.Joint() && c.lead.change.wish == nil {
		c.lead.change.index = c.log.last()
	}
}

// adopt uses the configuration that the entry at an index holds, which has been checked.
func (c *Core) adopt(index uint64) {
	members, err := decodeMembership(c.log.at(index).Command)
	if err != nil {
		panic(fmt.Sprintf("raft: configuration entry %d in the log: %v", index, err))
	}
	c.conf.push(&c.base, configuration{index, members})
	c.adoptNewest()
}

// adoptNewest uses the newest configuration in the log.
func (c *Core) adoptNewest() {
	c.conf.useNewest(&c.base)
	c.findSelf()
	c.greetMembers()
	c.announceMembers()
	if c.lead != nil {
		c.rebuildPeers()
	} else if c.clock.started && (c.timer.due == never) == c.mayLead {
		c.resetTimeout()
	}
}

// findSelf finds out the role of this node in its configuration. A node that a configuration removes may be the only
// holder of that configuration. Until the configuration is committed, the node must still be able to lead (thesis
// §4.2.2).
func (c *Core) findSelf() {
	c.witness = c.conf.isWitness(c.cfg.ID) || c.lacksCommands()
	c.mayLead = c.conf.elects(c.cfg.ID)
	if c.conf.index > c.committed && !c.mayLead {
		c.mayLead = c.conf.previous(&c.base).elects(c.cfg.ID)
	}
	// A voter of a recovery takes the new identity before it gets the new configuration.
	c.mayLead = c.mayLead && !c.witness && c.ident.folder.lost == 0 && (c.group() == 0 || c.group() == c.conf.Identity)
}

// lacksCommands reports whether this disk may hold entries without their commands, because the node received them as a
// witness. Only a snapshot repairs such a disk. The disk and the configuration together decide what the node does:
//
//	configuration   disk             Core.witness   leads, applies   acknowledges
//	witness         any              true           no               yes, and counts for no copy
//	other role      has commands     false          by its role      yes
//	other role      lacks commands   true           no               no, see withholdsAcks
func (c *Core) lacksCommands() bool {
	return c.base.index > 0 && c.base.snapshot.Name == "" ||
		c.log.last() > c.base.index && c.base.members.isWitness(c.cfg.ID) ||
		c.conf.hadWitness(c.cfg.ID)
}

// withholdsAcks reports whether this node is no witness any more, but still has the disk of one. It votes and sends
// refusals. It acknowledges nothing, because a leader would count a copy that does not exist.
func (c *Core) withholdsAcks() bool {
	if !c.witness || c.conf.isWitness(c.cfg.ID) {
		return false
	}
	// Until its removal is committed, a witness answers as one: the leader may need it for a proof, and counts it for no copy.
	_, member := c.conf.Find(c.cfg.ID)
	return member || !c.membersAt(c.committed).isWitness(c.cfg.ID)
}

// rebuildPeers makes the leader's peers the members of the configuration. A new or returned member begins a new
// membership: answers from a former membership do not count. A removed member gets the log until it knows of its removal.
func (c *Core) rebuildPeers() {
	l := c.lead
	old := l.peers
	l.peers, l.self = nil, nil
	add := func(m Member, outgoing bool) {
		p := l.find(m.ID)
		if p == nil {
			i := slices.IndexFunc(old, func(p *peer) bool { return p.id == m.ID && !p.seat.leaving })
			if i >= 0 {
				p = old[i]
				p.seat.vacate()
			} else {
				p = c.newPeer(m.ID)
			}
			l.peers = append(l.peers, p)
		}
		p.seat.add(m, outgoing)
		if m.ID == c.cfg.ID {
			l.self = p
			p.round = l.round
		}
	}
	for _, m := range c.conf.Members {
		add(m, false)
	}
	for _, m := range c.conf.Outgoing {
		add(m, true)
	}
	if c.conf.index > c.committed { // the change may need the former members, if a new one loses its disk
		for _, m := range c.former().Members {
			if l.find(m.ID) == nil && !slices.ContainsFunc(old, func(p *peer) bool { return p.id == m.ID }) {
				old = append(old, c.newPeer(m.ID))
			}
		}
	}
	for _, p := range old {
		if l.find(p.id) == nil && p.id != c.cfg.ID {
			p.seat.leave(c.now + 4*c.cfg.ElectionTimeout)
			l.peers = append(l.peers, p)
		}
	}
	for _, p := range old {
		if p.transfer != nil && l.find(p.id) != p { // the peer has a new membership, so its old transfer ends
			c.release(p.transfer.base.snapshot.Name)
		}
	}
	voters := c.conf.System().Nodes()
	l.alone = len(voters) == 1 && voters[0] == c.cfg.ID
	c.extendContact()
}

// newPeer begins a membership.
func (c *Core) newPeer(id coterie.NodeID) *peer {
	return &peer{
		id: id, seat: seat{since: c.conf.index}, next: c.log.last() + 1,
		inflight:  window{limit: c.cfg.MaxInflightBytes},
		presence:  presence{heard: c.now},
		logPace:   logPace{goal: c.committed, goalRound: c.lead.round + 1},
		applyPace: applyPace{goal: c.apply.applied, goalAt: c.now, metAt: long},
	}
}

// dropPeer ends what is done for a former member.
func (c *Core) dropPeer(p *peer) {
	c.lead.peers = slices.DeleteFunc(c.lead.peers, func(q *peer) bool { return q == p })
	c.depart(p.id)
	if p.transfer != nil {
		c.release(p.transfer.base.snapshot.Name)
	}
}

// depart tells the application that a former member needs nothing more.
func (c *Core) depart(id coterie.NodeID) {
	if _, member := c.conf.Find(id); !member && !c.conf.Joint() {
		c.out.Emit(Departed{ID: id})
	}
}

// departFormer does that on a follower for the nodes that the committed configuration has lost. A log that is catching up says
// nothing on that: a node that an old entry removes may be a member again, and even the leader.
func (c *Core) departFormer() {
	if c.outdated() {
		return
	}
	for i := range c.news.agreed.Members {
		if id := c.news.agreed.Members[i].ID; c.lead == nil && len(c.conf.Members) > 0 {
			c.depart(id)
		}
	}
	c.news.agreed = c.conf.Membership
}

// outdated reports whether the leader has a newer configuration than this log.
func (c *Core) outdated() bool { return c.conf.index < c.follow.epoch }

// afterCommit runs the steps that wait for a configuration to be committed. The present leader follows a joint
// configuration with the new configuration alone (§6). A leader that is no voter any more steps down.
func (c *Core) afterCommit() {
	if c.conf.index > c.committed {
		return
	}
	if c.news.newCommit(c.conf.index) {
		c.departFormer()
		if c.lead != nil && c.group() == 0 && c.conf.Identity != 0 {
			c.takeIdentity(c.conf.Identity)
		}
		c.findSelf()
		c.out.Emit(ConfigChanged{Index: c.conf.index, Members: c.conf.clone(), Committed: true})
	}
	l := c.lead
	if l == nil {
		return
	}
	if c.conf.Joint() {
		if c.committed >= l.begin {
			c.appendMembers(Membership{Members: c.conf.Members, Identity: c.conf.Identity})
		}
		return
	}
	if l.change.id != 0 && l.change.index != 0 && l.change.index <= c.committed {
		c.finish(l.change.id, nil)
		l.change = pendingChange{}
	}
	if !c.mayLead && c.committed >= l.begin {
		// The others need not wait for an election timeout: the furthest campaigns at once.
		if next := c.furthest(); next != "" {
			c.send(next, &message{kind: kindTimeoutNow, term: c.term})
		}
		c.becomeFollower(c.term, "")
		c.abandonProposals()
	}
}

// outside reports whether this node knows that it was removed.
func (c *Core) outside() bool {
	if c.follow.expelled {
		return true
	}
	_, member := c.conf.Find(c.cfg.ID)
	return !member && !c.conf.Joint() && c.conf.index > 0 && c.conf.index <= c.committed && len(c.conf.Members) > 0 &&
		c.lead == nil && !c.outdated()
}

// abandonProposals rejects the uncommitted proposals of a node that is no member any more, because it will not learn
// their outcome.
func (c *Core) abandonProposals() {
	for i := c.committed; i < c.log.last(); i++ {
		if e := c.log.at(i + 1); e.ID != 0 {
			c.reject(e.ID, coterie.ErrUnknownOutcome)
			e.ID = 0
		}
	}
}

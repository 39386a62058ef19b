package paxos

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// peer is a leader's state for one member, itself included.
type peer struct {
	id    coterie.NodeID
	round uint64 // the newest of the leader's rounds that the member has answered
	knows uint64 // the member knows that all slots through this slot are chosen
}

// sent records when the slots through last went out.
type sent struct {
	last uint64
	at   instant
}

// leadership is the state of a leader beside its ballot.
type leadership struct {
	peers     []*peer
	self      *peer             // nil if the leader is no member
	next      uint64            // the first slot that is not proposed yet in this ballot
	free      *configuration    // the last configuration for which phase 1 was found to be done
	inherited uint64            // the last slot of which anything was known when the leadership began
	queue     []consensus.Entry // commands without a slot
	change    *change
	renewal   renewal
	unsettled bool   // a configuration is new, and its members may not know so
	sent      []sent // the runs of slots that may have to be sent again, oldest first
	told      uint64 // the last chosen slot that all acceptors were told of
	named     bool   // the leader has proposed an identity for the cluster

	// A round is a number that every Accept carries and every answer echoes. An answer of a phase 2 quorum to a round
	// proves that no phase 1 quorum had promised a higher ballot when the round began.
	round   uint64
	contact part.Contact // the leader's contact with a phase 2 quorum
	alone   bool         // the leader is a quorum
	rounds  func(coterie.NodeID) uint64
	knows   func(coterie.NodeID) uint64

	beat    bool // a heartbeat to all is due
	beatDue instant
	reads   part.Reads // in the order of their rounds

	addressDue   instant // when to look for silent peers again
	addressRound uint64  // the round at the last look
}

// becomeLeader begins phase 2.
func (c *Core) becomeLeader() {
	l := &leadership{
		next: c.chosen + 1, inherited: max(c.log.last(), c.bid.last, c.chosen), beat: true, beatDue: c.now,
		contact: part.NewContact(c.now, c.cfg.ElectionTimeout),
	}
	l.rounds = func(id coterie.NodeID) uint64 {
		if p := l.find(id); p != nil {
			return p.round
		}
		return 0
	}
	l.knows = func(id coterie.NodeID) uint64 {
		switch p := l.find(id); p {
		case nil:
			return 0
		case l.self:
			return c.chosen
		default:
			return p.knows
		}
	}
	l.unsettled = true // its predecessor may have begun a change
	c.lead, c.leader = l, c.cfg.ID
	c.timer.stop()
	c.recv.end()
	c.metrics.Elections++
	c.rebuildPeers()
	c.proposeIdentity()
}

func (l *leadership) find(id coterie.NodeID) *peer {
	for _, p := range l.peers {
		if p.id == id {
			return p
		}
	}
	return nil
}

// rebuildPeers makes the leader's peers the members of the configurations in force.
func (c *Core) rebuildPeers() {
	l := c.lead
	if l == nil {
		return
	}
	old := l.peers
	l.peers, l.self = nil, nil
	for _, id := range c.memberIDs() {
		p := &peer{id: id}
		for _, o := range old {
			if o.id == id {
				p = o
			}
		}
		l.peers = append(l.peers, p)
		if id == c.cfg.ID {
			l.self, p.round = p, l.round
		}
	}
	l.alone = true
	for _, conf := range c.active() {
		l.alone = l.alone && conf.accepts.Len() > 0 && conf.accepts.IsQuorum(conf.accepts.Set(c.cfg.ID))
	}
	c.extend()
}

// tickLeader does the leader's periodic work, once in a heartbeat interval.
func (c *Core) tickLeader() {
	l := c.lead
	if c.now < l.beatDue {
		return
	}
	l.beat = true
	l.beatDue = c.now + c.cfg.HeartbeatInterval
	if !c.phase1DoneAll() {
		c.repeatPrepare()
	}
	c.probeMembers()
	c.proposeIdentity()
	c.renewDisks()
	c.resend()
	c.tellAddress()
}

// tellAddress sends the leader's address to the peers that have answered no round for an election timeout. Such a peer
// may have missed the addition or the move of this node. It could then neither answer nor ask for the log. The message is a
// piece of a snapshot without bytes, which releases 1 and 2 ignore.
func (c *Core) tellAddress() {
	l := c.lead
	if c.now < l.addressDue {
		return
	}
	conf := c.confs.newest()
	i := slices.IndexFunc(conf.members, func(m Member) bool { return m.ID == c.cfg.ID && m.Address != "" })
	if i >= 0 && conf.from > 0 { // each node has the first addresses from its own Config
		m := message{kind: kindSnapshot, ballot: c.bid.ballot, chosen: c.chosen, confs: []savedConf{{conf.from, conf.members[i : i+1]}}}
		for _, p := range l.peers {
			if p != l.self && p.round <= l.addressRound {
				c.send(p.id, &m)
			}
		}
	}
	l.addressDue, l.addressRound = c.now+c.cfg.ElectionTimeout, l.round
}

// handleAddress takes the address of the leader, unless this node's log is as new as the leader's log.
func (c *Core) handleAddress(from coterie.NodeID, m *message) {
	if from == m.ballot.Node && !m.ballot.Less(c.promised) && m.chosen > c.chosen {
		c.book.enter(c.now, &c.out, m.confs[0].members)
		c.out.Emit(located(m.confs[0].members))
	}
}

// phase1DoneAll reports whether phase 1 is done for all configurations in force.
func (c *Core) phase1DoneAll() bool {
	for _, conf := range c.active() {
		if conf != c.lead.free && !c.phase1Done(conf) {
			return false
		}
	}
	return true
}

func (c *Core) newRound() {
	l := c.lead
	l.round++
	if l.self != nil {
		l.self.round = l.round
	}
	l.contact.Began(l.round, c.now, c.cfg.ElectionTimeout)
}

// confirm notes the newest round that a phase 2 quorum has answered. When that round began, no phase 1 quorum had
// promised a higher ballot to another node, because the two quorums would meet.
func (c *Core) confirm() {
	l := c.lead
	round := l.round
	for _, conf := range c.active() {
		round = min(round, conf.accepts.Committed(l.rounds))
	}
	if l.contact.Confirm(round) {
		c.polls = 0
		c.extend()
		c.answerReads()
	}
}

// extend sets when the leader must resign, from its last contact with a quorum.
func (c *Core) extend() {
	if l := c.lead; l.alone {
		l.contact.Until = never
	} else {
		l.contact.Extend(c.now, c.cfg.ElectionTimeout)
	}
}

// leased reports whether no other node can lead yet: a phase 2 quorum has promised so, each for its own election timeout.
func (c *Core) leased() bool {
	l := c.lead
	lease := c.settings.leaseTime
	return l.alone || lease > 0 && l.contact.Leased(c.now, lease, c.cfg.ClockDrift)
}

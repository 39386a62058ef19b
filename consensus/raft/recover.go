package raft

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// A recovery has two steps. First the node surveys the other members, which changes nothing; see survey.go. Then it draws a new
// identity, appends the new members, and campaigns. It gives the identity to a named voter only in reply to an answer that shows a
// log with nothing newer than its own. Thus no folder with another history gets the identity.

const (
	recoveryTerms    = 1 << 20 // how far UnsafeRecover jumps ahead
	recoveryPatience = 5       // election time-outs for each of the two steps
	recoveryGrace    = 2       // election time-outs until a member that the call does not name counts as lost
)

// recovery is a call of UnsafeRecover in progress.
type recovery struct {
	id              uint64
	next            Membership
	others          []survivor // the named voters, without this node
	bystanders      []survivor // the members that the call does not name; none after the first step
	term            uint64     // the term in the questions of the survey
	decided         bool       // the first step is over
	began           instant
	askAt, deadline instant
}

// parting is the last entry of the former cluster in the log of a node that has recovered.
type parting struct{ group, index, term uint64 }

// UnsafeRecover makes the given voters the whole cluster: for a cluster that has lost its majority for good. Entries that only
// the lost nodes held are lost. If a majority of the old cluster runs again, there are two clusters. Call it on one of the voters,
// and only when the lost nodes can never come back. The answer is a Done with the id.
//
// The cluster gets a new identity. The voters named here take it by themselves, and keep their data. All other nodes of the old
// cluster are refused: start them with Config.Join and empty folders, and add them again.
//
// On a Node, the revisions and fencing tokens of a [consensus.Restorable] or [consensus.Advancer] continue after a gap of
// 100,000,000, as after a restore. There is no gap if a named voter runs release 3 or earlier. After a gap, add no such node.
// The gap begins at the numbers of this node. So it does not cover another recovery that this node has missed.
//
// The node first asks the other members, for at most five election time-outs. It waits up to two of them for members that the
// call does not name. These errors mean that nothing has changed:
//   - coterie.ErrNoQuorum names the voters that do not answer.
//   - ErrInvalidChange names a running member with newer entries, on which the call belongs, or voters without data.
//   - ErrBusy says that the cluster has a leader or a majority without the named voters, or that another recovery is in progress.
//
// The node cannot ask a member whose addition or move it has missed. So name every remaining node that holds data, learners too.
// Give a context of [Node.UnsafeRecover] ten election time-outs: the recovery goes on after the context has ended.
//
// The result is nil once the voters have a leader. If a voter fails in between, the error is coterie.ErrUnknownOutcome: repeat
// the call on the same node. A repeated call loses no entry. It changes nothing while the same voters have a leader, with one
// exception. A single voter that has restarted may run on a copy of its folder, so it draws another identity. It must then add its
// learners again.
func (c *Core) UnsafeRecover(now time.Time, id uint64, voters []coterie.NodeID) {
	c.enter(now)
	defer c.checkInvariants()
	next, err := c.survivors(voters)
	if err == nil && (c.recovery != nil || c.leadsMajority() && !c.recovered(next)) {
		err = ErrBusy
	}
	if err != nil {
		c.finish(id, err)
		return
	}
	r := &recovery{id: id, next: next, term: c.term + recoveryTerms, began: c.now, deadline: c.now + recoveryPatience*c.cfg.ElectionTimeout}
	for _, v := range next.Voters() {
		if v != c.cfg.ID {
			r.others = append(r.others, survivor{id: v, heard: long})
		}
	}
	for _, m := range c.knownMembers() {
		if !next.has(m.ID) && findSurvivor(r.bystanders, m.ID) == nil {
			r.bystanders = append(r.bystanders, survivor{id: m.ID, heard: long})
		}
	}
	c.recovery = r
	c.noteWork()
	c.proceedRecovery()
}

// knownMembers lists the members, each with its newest role first. A removal that is not committed may never be.
func (c *Core) knownMembers() []Member {
	return slices.Concat(c.conf.Members, c.conf.Outgoing, c.former().Members)
}

// lastRole returns this node as its newest configuration had it. Even a removed node can have the newest log that remains.
func (c *Core) lastRole() (self Member, ok bool) {
	for _, conf := range slices.Backward(c.conf.logged) {
		if self, ok = conf.Find(c.cfg.ID); ok {
			return self, true
		}
	}
	return c.base.members.Find(c.cfg.ID)
}

// survivors returns the configuration of the named voters.
func (c *Core) survivors(voters []coterie.NodeID) (next Membership, err error) {
	known := c.knownMembers()
	if self, ok := c.lastRole(); ok {
		known = append(known, self)
	}
	for _, v := range voters {
		i := slices.IndexFunc(known, func(m Member) bool { return m.ID == v })
		switch {
		case i < 0 && v == c.cfg.ID:
			return next, fmt.Errorf("%w: %s is no member; stop it, and recover on another node", ErrInvalidChange, v)
		case i < 0:
			return next, fmt.Errorf("%w: %s does not know %s as a member; if %[3]s was added lately, recover on %[3]s; "+
				"if it was removed, leave it out", ErrInvalidChange, c.cfg.ID, v)
		}
		m := known[i]
		if m.Role == Witness || v == c.cfg.ID && c.witness {
			return next, errWitness(v)
		}
		m.Role = Voter
		next.Members = append(next.Members, m)
	}
	sortMembers(next.Members)
	if !next.has(c.cfg.ID) {
		return next, fmt.Errorf("%w: the node itself, %s, is not among the voters", ErrInvalidChange, c.cfg.ID)
	}
	if err := next.System().Err(); err != nil {
		return next, fmt.Errorf("%w: %w", ErrInvalidChange, err)
	}
	return next, nil
}

func errWitness(id coterie.NodeID) error {
	return fmt.Errorf("%w: %s is no member that holds data; leave it out", ErrInvalidChange, id)
}

// recovered reports whether an earlier call has made these voters a cluster, and the cluster has a leader.
func (c *Core) recovered(next Membership) bool {
	return c.led() && !c.doubtsMajority() && (c.ident.parting != nil || c.ident.folder.former != 0 && len(next.Members) > 1) &&
		slices.Equal(c.conf.Voters(), next.Voters())
}

// led reports whether this node leads, or has heard a leader lately.
func (c *Core) led() bool { return c.leader != "" && c.protectsLeader() }

// leadsMajority reports whether other voters have confirmed this leader lately. Answers from a lost disk can keep a leader in its
// place, but they confirm nothing.
func (c *Core) leadsMajority() bool {
	return c.lead != nil && !c.lead.alone && c.now < c.lead.contact.At+c.cfg.ElectionTimeout
}

// doubtsMajority reports whether this node leads, but lacks the confirmation that it needs from other voters.
func (c *Core) doubtsMajority() bool { return c.lead != nil && !c.lead.alone && !c.leadsMajority() }

// proceedRecovery does what is due in a recovery.
func (c *Core) proceedRecovery() {
	r := c.recovery
	err := c.obstacle()
	if err == nil && !r.decided {
		if err = c.decide(); err != nil {
			c.endRecovery(err)
			return
		}
		err = c.obstacle()
	}
	switch {
	case err == nil || c.now >= r.deadline:
		c.endRecovery(err)
	case c.now >= r.askAt:
		r.askAt = c.now + c.cfg.ElectionTimeout/4
		for _, s := range slices.Concat(r.others, r.bystanders) {
			c.survey(s)
		}
	}
}

func (c *Core) endRecovery(err error) {
	c.finish(c.recovery.id, err)
	c.recovery = nil
}

// obstacle returns why the present step of a recovery cannot end yet.
func (c *Core) obstacle() error {
	r := c.recovery
	silent, busy := c.silentAndBusy(r.others)
	absent, busyToo := c.silentAndBusy(r.bystanders)
	switch busy = append(busy, busyToo...); {
	case r.decided && len(silent) > 0:
		return fmt.Errorf("raft: recovery: %v do not answer any more; repeat the call: %w", silent, coterie.ErrUnknownOutcome)
	case r.decided && len(r.others) > 0 && !c.led():
		return fmt.Errorf("raft: recovery: the voters have not elected a leader yet; repeat the call: %w", coterie.ErrUnknownOutcome)
	case len(silent) > 0:
		return fmt.Errorf("raft: recovery: %v do not answer; start them, or leave them out; "+
			"a node that has missed an earlier recovery needs Config.Join and an empty folder: %w", silent, coterie.ErrNoQuorum)
	case r.decided, c.recovered(r.next):
		return nil
	case c.isMajority(r.bystanders):
		return fmt.Errorf("%w: the majority is not lost: members that the call does not name have answered, and are a majority", ErrBusy)
	case c.now < r.began+recoveryGrace*c.cfg.ElectionTimeout && (len(absent) > 0 && !c.namesMajority() || c.doubtsMajority()):
		// This node may have started just now, or its group was quiet. The grace ends before the deadline.
		return fmt.Errorf("%w: the other members may still answer", ErrBusy)
	case c.lead != nil && !c.leadsMajority():
		return nil
	case c.led():
		return fmt.Errorf("%w: the cluster has a leader, %s; if it cannot commit, recover on that node", ErrBusy, c.leader)
	case len(busy) > 0:
		return fmt.Errorf("%w: %v have a leader, recover too, or run an earlier release and have newer entries", ErrBusy, busy)
	}
	return nil
}

// namesMajority reports whether the named voters with sound disks are a majority. The other members can then have neither a leader
// nor a committed entry that the survey of the named voters would miss.
func (c *Core) namesMajority() bool {
	self := survivor{id: c.cfg.ID, heard: c.now, lost: c.ident.folder.lost != 0 || c.empty()}
	return c.isMajority(append(slices.Clone(c.recovery.others), self))
}

// decide ends the first step: it makes the named voters the cluster, unless an earlier call has done so.
func (c *Core) decide() error {
	r := c.recovery
	var lost []coterie.NodeID
	for _, s := range r.others {
		if s.lost {
			lost = append(lost, s.id)
		}
	}
	if 2*len(lost) > len(r.next.Members) { // they would vote for no node, see disk.go
		return fmt.Errorf("%w: %v have empty or older disks; leave them out; after the recovery empty their folders again, and add them",
			ErrInvalidChange, lost)
	}
	if !c.recovered(r.next) {
		if id := c.heldBack(); id != "" {
			return fmt.Errorf("%w: %s has an empty folder, but %s belongs to a cluster; recover on %[3]s", ErrInvalidChange, c.cfg.ID, id)
		}
		c.ident.parting = &parting{c.group(), c.log.last(), c.log.lastTerm()}
		c.renameCluster(&r.next)
		// A term that no lost node has reached, so that none of its entries is taken for one of this.
		c.becomeFollower(c.term+recoveryTerms, "")
		c.appendAsFollower(c.firstEntries()...)
		c.timer.heard = long
		for _, s := range r.others {
			c.sendIdentity(s)
		}
		c.elect(true)
	}
	r.bystanders = nil
	r.decided, r.askAt, r.deadline = true, c.now, c.now+recoveryPatience*c.cfg.ElectionTimeout
	return nil
}

// firstEntries returns the entries with which the recovered cluster begins. The gap goes first, because a voter that has the
// configuration may lead.
func (c *Core) firstEntries() (entries []consensus.Entry) {
	outdated := slices.ContainsFunc(c.recovery.others, func(s survivor) bool { return !replica.IsCurrent(c.peers.Peers, s.id) })
	if c.cfg.driven && c.cfg.gap != nil {
		if outdated {
			c.out.Emit(replica.Warning{Text: "raft: a voter of the recovery runs an earlier release, so revisions and fencing tokens may repeat"})
		} else {
			entries = append(entries, consensus.Entry{Term: c.term, Command: c.cfg.gap})
		}
	}
	return append(entries, consensus.Entry{Term: c.term, Internal: true, Command: encodeMembership(c.recovery.next)})
}

// appendAsFollower appends entries to the log of a node that does not lead, in one record. The last one is a configuration.
func (c *Core) appendAsFollower(entries ...consensus.Entry) {
	m := message{kind: kindAppend, term: c.term, index: c.log.last(), at: c.log.lastTerm(), count: len(entries)}
	c.stamp(&m)
	for _, e := range entries {
		m.body = appendEntry(m.body, &e, c.term)
		c.log.append(e)
		c.apply.pending += len(e.Command)
	}
	c.adopt(c.log.last())
	c.save(m.encode(nil), c.log.last())
}

// renameCluster draws a new identity, unless one of the voters does not know identities yet.
func (c *Core) renameCluster(next *Membership) {
	for i := range next.Members {
		if id := next.Members[i].ID; id != c.cfg.ID && c.group() == 0 && c.conf.Identity == 0 && !c.knows(id) {
			return
		}
	}
	next.Identity = uint64(greeting.Draw(&c.rand))
	c.ident.folder.lost = 0 // there is no better copy any more
	c.takeIdentity(next.Identity)
}

// sendIdentity gives the new identity to a voter of the former cluster.
func (c *Core) sendIdentity(s survivor) {
	if s.group != 0 && s.group != c.group() && c.conf.Identity == c.group() {
		c.sendAs(s.group, s.id, &message{kind: kindIntroduce, term: c.term, members: c.conf.Membership})
	}
}

// adoptIdentity takes the new identity from a recovery that names this node as a voter.
func (c *Core) adoptIdentity(m *message) {
	member, ok := m.members.Find(c.cfg.ID)
	if ok && member.Role == Voter && c.group() != 0 && m.group == c.group() && m.members.Identity != 0 && m.members.Identity != c.group() {
		c.takeIdentity(m.members.Identity)
	}
}

package raft

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
)

// A recovery has two steps. First the node surveys the voters that the call names, which changes nothing. Then it draws a new
// identity, appends the new members, and campaigns. It gives the identity to a voter only in reply to an answer that shows a log
// with nothing newer than its own. Thus no folder with another history gets the identity.
//
// The question of the survey is a forced pre-vote. A node of release 1 or 2 answers it as any pre-vote: it grants it if its log
// is not newer. Other nodes answer by kindStanding, which also names their last committed entry.

const (
	recoveryTerms    = 1 << 20 // how far UnsafeRecover jumps ahead
	recoveryPatience = 5       // election time-outs for each of the two steps
)

// recovery is a call of UnsafeRecover in progress.
type recovery struct {
	id              uint64
	next            Membership
	others          []survivor
	term            uint64 // the term in the questions of the survey
	decided         bool   // the first step is over
	askAt, deadline instant
}

// parting is the last entry of the former cluster in the log of a node that has recovered.
type parting struct{ group, index, term uint64 }

// survivor is the last answer of a voter that the call names.
type survivor struct {
	id    coterie.NodeID
	heard instant
	group uint64
	busy  bool // it has a leader, or surveys too; of release 1 or 2: it has refused
	lost  bool // its disk does not count
	exact bool // it answers by kindStanding
}

// UnsafeRecover makes the given voters the whole cluster: for a cluster that has lost its majority for good. Entries that only
// the lost nodes held are lost. If a majority of the old cluster runs again, there are two clusters. Call it on one of the voters,
// and only when the lost nodes can never come back. The answer is a Done with the id.
//
// The cluster gets a new identity. The voters named here take it by themselves, and keep their data. All other nodes of the old
// cluster are refused: start them with Config.Join and empty folders, and add them again.
//
// The node first asks the other voters, for at most five election time-outs. These errors mean that nothing has changed:
//   - coterie.ErrNoQuorum names the voters that do not answer.
//   - ErrInvalidChange names a node with newer entries, on which the call belongs, or too many voters with empty disks.
//   - ErrBusy says that the cluster has a leader, or that another recovery is in progress.
//
// The result is nil once the voters have a leader; a node that names only itself leads at once. If a voter fails in between, the
// error is coterie.ErrUnknownOutcome: repeat the call on the same node. A repeated call loses no entry. It changes nothing while
// the same voters have a leader, with one exception. A single voter that has restarted may run on a copy of its folder, so it draws
// another identity. It must then add its learners again.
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
	r := &recovery{id: id, next: next, term: c.term + recoveryTerms, deadline: c.now + recoveryPatience*c.cfg.ElectionTimeout}
	for _, v := range next.Voters() {
		if v != c.cfg.ID {
			r.others = append(r.others, survivor{id: v, heard: long})
		}
	}
	c.recovery = r
	c.rouse()
	c.proceedRecovery()
}

// survivors returns the configuration of the named voters.
func (c *Core) survivors(voters []coterie.NodeID) (next Membership, err error) {
	for _, v := range voters {
		m, ok := c.conf.Find(v)
		if !ok {
			m, ok = Membership{Members: c.conf.Outgoing}.Find(v)
		}
		if !ok || m.Role == Witness || v == c.cfg.ID && c.witness {
			return next, fmt.Errorf("%w: %s is no member that holds data", ErrInvalidChange, v)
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

// recovered reports whether an earlier call has made these voters a cluster, and the cluster has a leader.
func (c *Core) recovered(next Membership) bool {
	return c.led() && (c.parting != nil || c.folder.former != 0 && len(next.Members) > 1) && slices.Equal(c.conf.Voters(), next.Voters())
}

// led reports whether this node leads, or has heard a leader lately.
func (c *Core) led() bool { return c.leader != "" && c.protectsLeader() }

// leadsMajority reports whether other voters have confirmed this leader lately. Answers from lost disks can keep a leader in its
// place, but they confirm nothing.
func (c *Core) leadsMajority() bool {
	return c.lead != nil && !c.lead.alone && c.now < c.lead.contact.At+c.cfg.ElectionTimeout
}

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
		for _, s := range r.others {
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
	var silent, busy []coterie.NodeID
	for _, s := range r.others {
		switch {
		case c.now-s.heard > c.cfg.ElectionTimeout, r.decided && s.group != 0 && s.group != c.group():
			silent = append(silent, s.id)
		case s.busy:
			busy = append(busy, s.id)
		}
	}
	switch {
	case r.decided && len(silent) > 0:
		return fmt.Errorf("raft: recovery: %v do not answer any more; repeat the call: %w", silent, coterie.ErrUnknownOutcome)
	case r.decided && len(r.others) > 0 && !c.led():
		return fmt.Errorf("raft: recovery: the voters have not elected a leader yet; repeat the call: %w", coterie.ErrUnknownOutcome)
	case len(silent) > 0:
		return fmt.Errorf("raft: recovery: %v do not answer; start them, or leave them out; "+
			"a node that has missed an earlier recovery needs Config.Join and an empty folder: %w", silent, coterie.ErrNoQuorum)
	case r.decided, c.recovered(r.next), c.lead != nil && !c.leadsMajority():
		return nil
	case c.led():
		return fmt.Errorf("%w: the cluster has a leader, %s; if it cannot commit, recover on that node", ErrBusy, c.leader)
	case len(busy) > 0:
		return fmt.Errorf("%w: %v have a leader, recover too, or run an earlier release and have newer entries", ErrBusy, busy)
	}
	return nil
}

// decide ends the first step: it makes the named voters the cluster, unless an earlier call has done so.
func (c *Core) decide() error {
	r := c.recovery
	if !c.recovered(r.next) {
		if id := c.heldBack(); id != "" {
			return fmt.Errorf("%w: %s has an empty folder, but %s belongs to a cluster; recover on %[3]s", ErrInvalidChange, c.cfg.ID, id)
		}
		var lost []coterie.NodeID
		for _, s := range r.others {
			if s.lost {
				lost = append(lost, s.id)
			}
		}
		if 2*len(lost) > len(r.next.Members) { // they would vote for no node, see disk.go
			return fmt.Errorf("%w: %v have empty or older disks; leave them out, and add them afterwards", ErrInvalidChange, lost)
		}
		c.parting = &parting{c.group(), c.log.last(), c.log.lastTerm()}
		c.renameCluster(&r.next)
		// A term that no lost node has reached, so that none of its entries is taken for one of this.
		c.becomeFollower(c.term+recoveryTerms, "")
		c.appendLoose(consensus.Entry{Term: c.term, Internal: true, Command: encodeMembership(r.next)})
		c.heard = long
		for _, s := range r.others {
			c.reclaim(s)
		}
		c.elect(true)
	}
	r.decided, r.askAt, r.deadline = true, c.now, c.now+recoveryPatience*c.cfg.ElectionTimeout
	return nil
}

// appendLoose appends a configuration to the log of a node that does not lead.
func (c *Core) appendLoose(e consensus.Entry) {
	m := message{kind: kindAppend, term: c.term, index: c.log.last(), at: c.log.lastTerm(), count: 1}
	c.stamp(&m)
	m.body = appendEntry(nil, &e, c.term)
	c.log.append(e)
	c.pending += len(e.Command)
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
	c.folder.lost = 0 // there is no better copy any more
	c.takeIdentity(next.Identity)
}

// survey asks a voter how far its log is, in the name of each cluster that the voter may belong to.
func (c *Core) survey(s survivor) {
	groups := []uint64{c.group(), c.folder.former, s.group}
	for i, group := range groups {
		last, ok := c.lastOf(group)
		if ok && !slices.Contains(groups[:i], group) && (i == 0 || group != 0) {
			m := message{kind: kindVote, term: c.recovery.term, pre: true, forced: true, index: last.index, at: last.term}
			c.sendAs(group, s.id, &m)
		}
	}
}

// lastOf returns the last entry of this log that a node of a cluster can have. For a former cluster that is the entry before
// the recovery; ok is false if this node no longer knows that entry.
func (c *Core) lastOf(group uint64) (last parting, ok bool) {
	before := c.base.members.Identity
	for _, conf := range c.confs {
		if before == group && conf.Identity != group && group != 0 {
			return parting{group, conf.index - 1, c.termAt(conf.index - 1)}, true
		}
		before = conf.Identity
	}
	if group == 0 || group == c.group() || group == c.conf.Identity {
		return parting{group, c.log.last(), c.log.lastTerm()}, true
	}
	if c.parting != nil && c.parting.group == group {
		return *c.parting, true
	}
	return parting{}, false
}

// sendAs sends a message in the name of a cluster.
func (c *Core) sendAs(group uint64, to coterie.NodeID, m *message) {
	m.modern, m.group = c.modern(), group
	c.trace(TraceSend, m, to)
	c.out.Send(to, c.encode(m))
}

// answerSurvey tells a recovering node how far this log is.
func (c *Core) answerSurvey(to coterie.NodeID) {
	c.rouse() // a quiet group must find out whether it has a leader
	m := message{
		kind: kindStanding, term: c.term, index: c.log.last(), at: c.log.lastTerm(), commit: c.committed, hint: c.termAt(c.committed),
		refused: c.led() || c.recovery != nil && !c.recovery.decided, lost: c.folder.lost, modern: true,
	}
	if c.empty() {
		m.lost = 1
	}
	c.send(to, &m)
}

// hearSurvivor looks for an answer to the survey in a message, which may come from the former cluster.
func (c *Core) hearSurvivor(from coterie.NodeID, m *message) {
	r := c.recovery
	i := slices.IndexFunc(r.others, func(s survivor) bool { return s.id == from })
	if i < 0 {
		return
	}
	s := &r.others[i]
	last, ok := c.lastOf(m.group)
	switch {
	case !ok:
		return
	case m.kind == kindStanding:
		if err := c.covers(last, from, m); err != nil && !m.refused {
			c.endRecovery(err)
			return
		} else if err != nil && m.group != c.group() {
			return // it must not get the identity
		}
		*s = survivor{id: from, heard: c.now, group: m.group, busy: m.refused, lost: m.lost != 0, exact: true}
	case m.kind == kindVoteReply && m.pre && !s.exact && (m.refused || m.term == r.term):
		*s = survivor{id: from, heard: c.now, group: m.group, busy: m.refused && m.lost == 0, lost: m.lost != 0}
	default:
		return
	}
	if r.decided && (s.exact || !s.busy) {
		c.reclaim(*s)
	}
}

// covers returns an error if the log of a voter has something that this log, through its last entry, lacks. An entry that the voter
// does not know as committed may be committed all the same. So the log of the voter must not be more up to date (§5.4.1).
func (c *Core) covers(last parting, voter coterie.NodeID, m *message) error {
	if c.recovery.decided && m.group == c.group() {
		return nil // it may lead by now
	}
	if m.at > last.term || m.at == last.term && m.index > last.index {
		return fmt.Errorf("%w: the log of %s ends with entry %d of term %d, the log of %s with entry %d of term %d; recover on %[2]s",
			ErrInvalidChange, voter, m.index, m.at, c.cfg.ID, last.index, last.term)
	}
	if m.commit > last.index || m.commit >= c.base.index && c.termAt(m.commit) != m.hint {
		return fmt.Errorf("%w: %s has committed entry %d of term %d, which %s lacks; recover on %[2]s, and leave %[5]s out",
			ErrInvalidChange, voter, m.commit, m.hint, c.cfg.ID)
	}
	return nil
}

// reclaim gives the new identity to a voter of the former cluster.
func (c *Core) reclaim(s survivor) {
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

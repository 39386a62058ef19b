package raft

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/quorum"
)

// The survey of a recovery asks the other members how far their logs are, and whether they have a leader. Its question is a forced
// pre-vote. A node of release 1 or 2 answers it as any pre-vote: it grants it if its log is not newer. Other nodes answer by
// kindStanding, which also names their last committed entry.

// survivor is the last answer of a member to the survey.
type survivor struct {
	id    coterie.NodeID
	heard instant
	group uint64
	busy  bool // it has a leader, or surveys too; in release 1 or 2: it has refused
	lost  bool // its disk does not count
	exact bool // it answers by kindStanding
}

func findSurvivor(all []survivor, id coterie.NodeID) *survivor {
	if i := slices.IndexFunc(all, func(s survivor) bool { return s.id == id }); i >= 0 {
		return &all[i]
	}
	return nil
}

// silentAndBusy returns the members that have not answered lately, and the members that are busy.
func (c *Core) silentAndBusy(all []survivor) (silent, busy []coterie.NodeID) {
	for _, s := range all {
		switch {
		case c.now-s.heard > c.cfg.ElectionTimeout, c.recovery.decided && s.group != 0 && s.group != c.group():
			silent = append(silent, s.id)
		case s.busy:
			busy = append(busy, s.id)
		}
	}
	return silent, busy
}

// isMajority reports whether a majority of the voters is among these members, has answered at any time, and has sound disks.
func (c *Core) isMajority(all []survivor) bool {
	sound := quorum.NewTally(c.conf.System(), 0)
	for _, s := range all {
		sound.Add(s.id, s.heard != long && !s.lost)
	}
	return sound.Outcome() == quorum.Won
}

// survey asks a member how far its log is, in the name of each cluster that the member may belong to. Each interrupted recovery
// leaves one more of them in the log.
func (c *Core) survey(s survivor) {
	if s.heard == long && c.log.last() > 0 && c.group() == c.conf.Identity {
		// The member may have missed the addition of this node, and needs an address to answer.
		c.send(s.id, &message{kind: kindIntroduce, members: c.conf.Membership})
	}
	groups := []uint64{c.group(), c.ident.folder.former, s.group, c.base.members.Identity}
	for _, conf := range c.conf.logged {
		groups = append(groups, conf.Identity)
	}
	for i, group := range groups {
		if slices.Contains(groups[:i], group) || i > 0 && group == 0 {
			continue
		}
		if last, ok := c.lastOf(group); ok {
			m := message{kind: kindVote, term: c.recovery.term, pre: true, forced: true, index: last.index, at: last.term}
			c.sendAs(group, s.id, &m)
		}
	}
}

// meetStranger takes the address of a member that is missing from this log. The sender is no leader, so its other addresses may
// be old. A node with an empty log takes nothing, because the sender may belong to another cluster.
func (c *Core) meetStranger(from coterie.NodeID, m *message) {
	if stranger, ok := m.members.Find(from); ok && c.log.last() > 0 && !c.conf.has(from) && !c.news.introduced.has(from) {
		members := append(slices.Clone(c.news.addresses(c.conf.Membership).Members), stranger)
		sortMembers(members)
		c.locate(Membership{Members: members, Identity: c.conf.Identity})
	}
}

// lastOf returns the last entry of this log that a node of a cluster can have. For a former cluster that is the entry before
// the recovery; ok is false if this node no longer knows that entry.
func (c *Core) lastOf(group uint64) (last parting, ok bool) {
	before := c.base.members.Identity
	for _, conf := range c.conf.logged {
		if before == group && conf.Identity != group && group != 0 {
			index := conf.index - 1
			if c.termAt(index) == c.termAt(conf.index) { // the gap belongs to the recovery
				if index == c.base.index {
					break
				}
				index--
			}
			return parting{group, index, c.termAt(index)}, true
		}
		before = conf.Identity
	}
	if group == 0 || group == c.group() || group == c.conf.Identity {
		return parting{group, c.log.last(), c.log.lastTerm()}, true
	}
	if c.ident.parting != nil && c.ident.parting.group == group {
		return *c.ident.parting, true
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
	c.noteWork() // a quiet group must find out whether it has a leader
	m := message{
		kind: kindStanding, term: c.term, index: c.log.last(), at: c.log.lastTerm(), commit: c.committed, hint: c.termAt(c.committed),
		refused: c.led() || c.recovery != nil && !c.recovery.decided, lost: c.ident.folder.lost, witness: c.witness, modern: true,
	}
	if c.empty() {
		m.lost = 1
	}
	c.send(to, &m)
}

// hearSurvivor looks for an answer to the survey in a message. A named voter may answer from a former cluster.
func (c *Core) hearSurvivor(from coterie.NodeID, m *message) {
	r := c.recovery
	s := findSurvivor(r.others, from)
	named := s != nil
	if !named && (m.group == 0 || m.group == c.group() || m.group == c.conf.Identity) {
		s = findSurvivor(r.bystanders, from)
	}
	last, ok := c.lastOf(m.group)
	switch {
	case s == nil || !ok:
		return
	case m.kind == kindStanding && m.witness && named && !r.decided:
		c.endRecovery(errWitness(from))
		return
	case m.kind == kindStanding:
		if err := c.covers(last, from, m); err != nil && !m.refused {
			if r.decided { // ErrInvalidChange would promise that nothing has changed
				err = fmt.Errorf("raft: recovery: an answer came after the new identity (%s): %w", err.Error(), coterie.ErrUnknownOutcome)
			}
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
		c.sendIdentity(*s)
	}
}

// covers returns an error if the log of a member has something that this log, through its last entry, lacks. An entry that the
// member does not know as committed may be committed all the same. So its log must not be more up to date (§5.4.1).
func (c *Core) covers(last parting, member coterie.NodeID, m *message) error {
	switch {
	case c.recovery.decided && m.group == c.group(): // it may lead by now
	case m.witness && !c.recovery.decided: // it has no command to save
	case m.at > last.term || m.at == last.term && m.index > last.index:
		return fmt.Errorf("%w: the log of %s ends with entry %d of term %d, the log of %s with entry %d of term %d; "+
			"recover on %[2]s, or stop it to give up its entries", ErrInvalidChange, member, m.index, m.at, c.cfg.ID, last.index, last.term)
	case m.commit > last.index || m.commit >= c.base.index && c.termAt(m.commit) != m.hint:
		return fmt.Errorf("%w: %s has committed entry %d of term %d, which %s lacks; stop %[5]s, and recover on %[2]s without it",
			ErrInvalidChange, member, m.commit, m.hint, c.cfg.ID)
	}
	return nil
}

package paxos

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// The messages of a recovery do not pass the gate, because its verdicts may be the reason for the recovery. Both have the
// encoding of a promise:
//
//	field     kindSurvey                                  kindStanding
//	first     the first slot to report; 0 for none        as in a promise, with the values
//	willing   the receiver is summoned                    the sender's disk counts
//	poll      the snapshot through chosen is ready        the sender has a leader, or takes part in another recovery

// lineage holds the bits of an identity that a recovery keeps. So a repeated call reaches the voters that the first one has left
// behind, but no foreign cluster.
const lineage greeting.ID = 0xffffffff << 32

// survivor is the last answer of a member to the survey.
type survivor struct {
	id       coterie.NodeID
	named    bool
	heard    instant
	group    greeting.ID
	next     uint64 // the first slot that it has not reported
	complete bool
	busy     bool
	sound    bool
}

// summons is the state of a voter that the recovery of another node has named. The voter takes part in no ballot meanwhile,
// because the snapshot would replace the values of that ballot.
type summons struct {
	from  coterie.NodeID
	until instant
	group greeting.ID // the identity of the recovered cluster; 0 until its snapshot is ready
}

// frozen reports whether a recovery keeps this node out of the protocol.
func (c *Core) frozen() bool {
	return c.now < c.summons.until || (c.recovery != nil && c.recovery.stage == capturing)
}

// transfersRecovery reports whether a message belongs to the transfer of the snapshot from the new identity to the former one.
func (c *Core) transfersRecovery(from coterie.NodeID, m *message) bool {
	if r := c.recovery; r != nil && m.kind == kindLearn {
		return r.stage == spreading && r.next.has(from) && c.related(m.group) && m.first <= c.logStart()
	}
	return m.kind == kindSnapshot && c.summons.group != 0 && m.group == c.summons.group && from == c.summons.from && c.frozen()
}

func (c *Core) related(group greeting.ID) bool {
	return group == 0 || c.folder.Group == 0 || group&lineage == c.folder.Group&lineage
}

func (c *Core) survey(s *survivor) {
	r := c.recovery
	m := message{kind: kindSurvey, ballot: c.promised, poll: r.stage == spreading, chosen: c.logStart()}
	collects := r.stage == surveying && c.now >= r.began+recoveryGrace*c.cfg.ElectionTimeout && !c.led() &&
		!slices.ContainsFunc(r.survivors, func(s *survivor) bool { return s.busy && c.now-s.heard <= c.cfg.ElectionTimeout })
	m.willing = s.named && (collects || r.stage != surveying)
	if collects && !s.complete {
		m.first = s.next
	}
	c.send(s.id, &m)
}

func (c *Core) stepRecovery(now time.Time, from coterie.NodeID, m *message) error {
	if err := m.readValues(); err != nil {
		return err
	}
	c.enter(now)
	defer c.checkInvariants()
	switch {
	case from == c.cfg.ID || !c.related(m.group):
		c.metrics.Foreign++
	case m.kind == kindSurvey:
		c.handleSurvey(from, m)
	case c.recovery != nil:
		c.handleStanding(from, m)
	}
	return nil
}

func (c *Core) handleSurvey(from coterie.NodeID, m *message) {
	c.book.keep(c.now, &c.out, from)
	recovered := m.poll && m.group == c.folder.Group
	outrun := m.poll && c.log.last() >= m.chosen // it has accepted values since the survey
	busy := !recovered && (c.led() || c.recovery != nil || outrun || (c.frozen() && c.summons.from != from))
	if m.willing && !busy && !recovered {
		if !c.frozen() {
			c.becomeFollower("")
			c.summons = summons{from: from}
		}
		c.summons.until = c.now + recoveryGrace*c.cfg.ElectionTimeout
		if m.poll {
			c.summons.group = m.group
			c.lag(from, m.chosen)
		}
	}
	c.report(from, message{kind: kindStanding, poll: busy, willing: !c.folder.unsure && c.member()}, m.first)
}

func (c *Core) handleStanding(from coterie.NodeID, m *message) {
	r := c.recovery
	i := slices.IndexFunc(r.survivors, func(s *survivor) bool { return s.id == from })
	if i < 0 {
		return
	}
	s := r.survivors[i]
	s.heard, s.group, s.busy, s.sound = c.now, m.group, m.poll, m.willing
	c.round = max(c.round, m.ballot.Round)
	if s.busy {
		s.complete, s.next = false, c.chosen+1 // its values may still change
	}
	if r.stage != surveying || s.busy || s.complete || m.first != s.next {
		return
	}
	// Under another identity the same slots hold another history.
	parted := m.group != 0 && m.group != c.folder.Group
	if m.start >= m.first || (parted && (m.count > 0 || m.chosen >= c.chosen)) {
		c.endRecovery(fmt.Errorf("%w: %s has newer data than %s, which ends with slot %d; recover on %[2]s, or stop it to give up its values",
			ErrInvalidChange, from, c.cfg.ID, c.chosen))
		return
	}
	for i := range m.entries {
		if v := m.value(i); v.state != empty {
			r.found.keep(m.first+uint64(i), &v)
		}
	}
	s.next, s.complete = m.round, m.round == 0
	if !s.complete {
		c.survey(s)
	}
}

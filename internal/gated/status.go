package gated

import (
	"fmt"
	"iter"
	"maps"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// Status is an event: the members' view of this node has changed.
type Status struct {
	Judged  bool  // all members have accepted the directory, or the wait for them is over; it stays true
	Doubted bool  // the directory has run before, and no member has accepted it since the start
	Lost    bool  // the node waits for the marks of its peers; see Recoverer
	Refusal error // the node has met only members that reject it; it wraps coterie.ErrNoQuorum

	tag greeting.Tag // 0 until the directory has an identity
}

// Wrap prepares a message to a node with a Gate that leaves beside the Core. The Config must have no Recoverer, because a message of a
// previous incarnation could get the envelope of the next one.
func (s *Status) Wrap(message []byte) []byte {
	if s.tag == 0 {
		return message
	}
	return s.tag.Wrap(message)
}

// differs reports whether the Host must hear of s.
// If it missed a Refusal, it would take writes that no member accepts; see Host.Refusal.
func (s *Status) differs(old *Status) bool {
	return s.Judged != old.Judged || s.Lost != old.Lost || s.Doubted != old.Doubted || (s.Refusal == nil) != (old.Refusal == nil)
}

// mayAct reports whether a held Core may start. Suppose that a leads in epoch 5, and is wiped. If a acted before the verdicts of
// its peers, it could claim an epoch that it has used before. Two leaderships would share that epoch.
// A rejected node could lead a second group, see settingsCheck.check.
func (s *Status) mayAct() bool { return s.Judged && !s.Lost && s.Refusal == nil }

// lateVerdicts divides Config.Patience: once a member has accepted the directory, the others get one of so many parts.
const lateVerdicts = 5

// review acts on the newest handshakes of the members.
func (c *Core) review() {
	// The end of the wait would otherwise start the inner Core on a lost disk, see onLoss.
	if c.stopped {
		return
	}
	c.giveMarks()
	c.tryRecovery()
	next := Status{Judged: c.status.Judged, Doubted: c.status.Doubted, Lost: c.record.Lost(), tag: c.status.tag}
	allAnswered := true
	anyFits := false
	for m := range c.gate.Members() {
		// A stranger does not answer for the true member, which may know a later directory; see mayAct.
		allAnswered = allAnswered && m.Answered && !m.Stranger
		anyFits = anyFits || m.Admitted || m.NoHandshake
		if m.NoHandshake {
			next.Judged = true // its verdict will never come
		}
		// Any other response could confirm an older copy. The next start would then replace its mark, see start.
		if m.Answered && !next.Lost && c.gate.Accepted(m.ID) {
			c.onAccepted()
			next.Doubted = false
		}
	}
	// Perhaps only a member that has yet to answer knows a later directory, see mayAct.
	if (allAnswered && !next.Lost) || !c.now.Before(c.deadline) {
		next.Judged = true
	}
	if !anyFits {
		next.Refusal = c.settings.check(c.gate.Members(), c.record.Agreed(), c.asksPrevious)
	}
	if next.differs(&c.status) {
		c.status = next
		c.out.Emit(next)
	}
	if !c.running && next.mayAct() {
		c.run()
	}
}

// onAccepted notes that a member has accepted this node's directory and settings.
func (c *Core) onAccepted() {
	markUnconfirmed := c.cfg.Recoverer != nil && !c.record.Confirmed()
	// Without the saved checksum, the rejection of changed settings would not last. This node could act as a second group, see check.
	if markUnconfirmed || c.record.Agreed() != c.settings.sum {
		c.record.Confirm(c.settings.sum)
	}
	if soon := c.now.Add(c.cfg.Patience / lateVerdicts); soon.Before(c.deadline) {
		c.deadline = soon
	}
}

// settingsCheck decides which of two nodes with different settings is wrong: the node whose settings have changed since a member
// accepted them. That node stays rejected when the other node goes away, unless it is meant to be alone.
type settingsCheck struct {
	sum     uint64 // the checksum of Config.Settings
	lasting error  // the rejection of the changed settings
}

// check returns why a node without a fitting member must not act, or nil. agreed is greeting.Record.Agreed.
//
// Suppose that a restarts with other settings, and its peers reject it. If a acted, it could lead or take writes as a second group.
// The rejection lasts, because the silent peers may only be cut off.
func (s *settingsCheck) check(members iter.Seq[greeting.Member], agreed uint64, alone bool) error {
	cause := s.lasting
	for m := range members {
		switch {
		case m.Refusal != nil && agreed != s.sum:
			cause = m.Refusal
			if agreed != 0 && !alone {
				s.lasting = cause
			}
		case m.Stranger:
			cause = greeting.StrangerError{Peer: m.ID}
		}
	}
	if cause == nil {
		return nil
	}
	return fmt.Errorf("%w: the peers have refused this node: %w", coterie.ErrNoQuorum, cause)
}

const (
	misfitSilence   = 5 * retry  // the handshake of a misfit is forgotten after so long without a response
	previousSilence = 20 * retry // the same for a former member, whose silence lets this node act alone
)

// misfits sends a handshake to the rejected members and the strangers again, because nothing else shows a corrected address. due is set from
// the handshake of a misfit until none is left. The zero value knows none.
type misfits struct {
	due     time.Time                    // the time of the next handshakes
	heardAt map[coterie.NodeID]time.Time // the time of each member's newest handshake
}

// isMisfit reports whether a member has other settings, or is of another group.
// While misfits.due is set for it, Core.Ready sends nothing to a rejected peer.
// The two sides could otherwise decide on different values.
func isMisfit(m greeting.Member) bool { return m.Refusal != nil || m.Stranger }

// heard notes the handshake of a member.
func (f *misfits) heard(now time.Time, m greeting.Member) {
	if f.heardAt == nil {
		f.heardAt = map[coterie.NodeID]time.Time{}
	}
	f.heardAt[m.ID] = now
	if isMisfit(m) && f.due.IsZero() {
		f.due = now.Add(retry)
	}
}

// keep forgets the nodes that are not members any more.
func (f *misfits) keep(isMember func(coterie.NodeID) bool) {
	maps.DeleteFunc(f.heardAt, func(id coterie.NodeID, _ time.Time) bool { return !isMember(id) })
}

// sendHandshakes sends a handshake to the misfits. It forgets the handshake of a silent one, which may have stopped or restarted without a gate.
func (f *misfits) sendHandshakes(now time.Time, silence time.Duration, gate *greeting.Gate, out *coterie.Outbox) {
	f.due = time.Time{}
	for m := range gate.Members() {
		if !isMisfit(m) {
			continue
		}
		// The rejection may end with the handshake.
		// After too short a silence, this node could act as a second group beside running peers.
		if now.Sub(f.heardAt[m.ID]) >= silence {
			gate.ForgetHandshake(m.ID)
		} else {
			f.due = now.Add(retry)
		}
		gate.RepeatHandshake(m.ID, out)
	}
}

package twophase

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/shutdown"
	"github.com/coterie-go/coterie/txn/internal/timer"
)

// part is a transaction in which this node takes part.
type part struct {
	id          txn.ID
	coordinator coterie.NodeID
	members     []coterie.NodeID
	phase       Phase
	logged      bool   // the journal has a record of the transaction
	doomed      bool   // voting: the coordinator has aborted it, so the resource is told when it has answered
	certain     bool   // aborting: the coordinator has decided so
	settled     bool   // rejected: the resource has aborted it
	reason      string // aborting: why it voted no
	time        uint64 // prepared: the proposed time; committing: the commit time
	since       time.Time
	tries       int
	timer       timer.Timer
}

func (c *Core) newPart(id txn.ID, phase Phase) *part {
	node, _, _ := parseID(id)
	p := &part{id: id, coordinator: node, phase: phase, since: c.now}
	p.timer.Fire = func(time.Time) { c.inquire(p) }
	c.part.Put(id, p)
	return p
}

func (c *Core) dropPart(p *part) {
	c.timers.Set(&p.timer, time.Time{})
	c.part.Delete(p.id)
}

// Enlist tells the node that its resource has begun work under an ID. Without Enlist, the node first learns of a
// transaction when it is asked to prepare. With Enlist, it asks the coordinator for the outcome if no decision arrives,
// so that the locks of the work are always released. Errors: txn.ErrUnknown if the ID is invalid or its
// transaction has ended here, and then the caller must abort the work; coterie.ErrOverloaded.
func (c *Core) Enlist(now time.Time, id txn.ID) error {
	c.now = now
	if _, _, err := parseID(id); err != nil {
		return err
	}
	p := c.part.Get(id)
	switch {
	case c.recent.Get(id).known() || p != nil && (p.phase == Aborting || p.phase == Refused): // the resource may have been told before the work
		return fmt.Errorf("twophase: enlist %s: transaction has ended: %w", id, txn.ErrUnknown)
	case p != nil:
		return nil
	case c.part.Len() >= c.cfg.MaxOpen:
		return fmt.Errorf("twophase: %d transactions are open: %w", c.part.Len(), coterie.ErrOverloaded)
	}
	p = c.newPart(id, Working)
	c.timers.Set(&p.timer, now.Add(c.cfg.InquireAfter))
	return nil
}

// Recover reports the transactions that the resource found prepared after a restart. The node aborts those that it does
// not know, because it never sent a vote for them. So the list must not have the transactions of another node that shares the
// resource. Pass those to Enlist instead, which asks their coordinators.
func (c *Core) Recover(now time.Time, prepared []txn.ID) {
	c.now = now
	for _, id := range prepared {
		if _, _, err := parseID(id); err == nil && c.part.Get(id) == nil {
			c.newPart(id, Aborting)
			c.out.Emit(AbortAsked{id})
		}
	}
}

// recoverShared is Recover for a list that may have the transactions of other nodes. Such a node may be about to commit, so only the
// coordinator's response "aborted" permits an abort. After a commit it gives that response only when all participants have finished.
func (c *Core) recoverShared(now time.Time, found, gone []txn.ID) {
	c.now = now
	for _, id := range found {
		if _, _, err := parseID(id); err == nil && c.part.Get(id) == nil && !c.recent.Get(id).known() {
			c.inquire(c.newPart(id, Working))
		}
	}
	for _, id := range gone {
		if p := c.part.Get(id); p != nil && p.phase == Working {
			c.dropPart(p)
		}
	}
}

func (c *Core) onPrepare(from coterie.NodeID, m *message) error {
	node, at := m.node, m.at
	if from != node {
		return fmt.Errorf("the coordinator is %s", node)
	}
	low := c.lows[node]
	if low.before(m.low) {
		c.lows[node], low = m.low, m.low
	}
	c.members = m.members
	before := c.recent.Get(m.id)
	if before.outcome == readOnly {
		c.vote(node, m.id, txn.ReadOnly, "")
		return nil
	}
	if before.known() || at.before(low) {
		return nil // so late that its coordinator does not wait for a response
	}
	p := c.part.Get(m.id)
	switch {
	case p == nil && c.part.Len() >= 2*c.cfg.MaxOpen: // no room even for a rejection
	case p == nil && c.part.Len() >= c.cfg.MaxOpen:
		c.rejectWork(c.newPart(m.id, Working), fmt.Sprintf("%d transactions are open", c.cfg.MaxOpen))
	case p == nil:
		c.askResource(c.newPart(m.id, Working), m)
	case p.phase == Working:
		c.askResource(p, m)
	case p.phase == Prepared:
		c.vote(node, m.id, txn.Yes, "")
	case p.phase == Aborting && !p.certain: // the vote was lost
		c.vote(node, m.id, txn.No, p.reason)
	case p.phase == Refused:
		c.vote(node, m.id, txn.No, "another participant asked for the end of it")
	}
	return nil
}

// askResource handles the first Prepare of a part.
func (c *Core) askResource(p *part, m *message) {
	switch {
	case !c.worked(m):
		c.rejectWork(p, "it restarted after the work began, which lost the work")
	case c.closing:
		c.rejectWork(p, shutdown.Reason)
	default:
		p.phase, p.members, p.tries = Voting, m.members, 0
		c.timers.Set(&p.timer, time.Time{}) // until the resource has answered there is nothing to ask for
		c.emitEarly(PrepareAsked{m.id})
	}
}

// emitEarly passes on a message's request for the resource. A question rests on no record, and a decision is final when
// it arrives, so neither waits for this node's sync. Both take this way, or a Prepare would overtake the decisions of its batch.
func (c *Core) emitEarly(event any) {
	if c.early != nil {
		c.early(event)
	} else {
		c.out.Emit(event)
	}
}

// worked reports whether this node is still in the incarnation in which the work began, according to the message.
func (c *Core) worked(m *message) bool {
	i := slices.Index(m.members, c.cfg.ID)
	return m.kind == kindPrepare || i >= 0 && m.work[i] == c.epoch
}

// rejectWork votes No without asking the resource.
func (c *Core) rejectWork(p *part, reason string) {
	p.phase, p.reason = Aborting, reason
	c.timers.Set(&p.timer, time.Time{})
	c.out.Emit(AbortAsked{p.id})
	c.vote(p.coordinator, p.id, txn.No, reason)
}

func (c *Core) vote(to coterie.NodeID, id txn.ID, v txn.Vote, reason string) {
	m := message{kind: kindVote, id: id, vote: v, reason: wire.Clip(reason, maxReason)}
	if v == txn.Yes {
		m.time = c.part.Get(id).time
	}
	if v == txn.No {
		c.receivers.Add(c.now, to)
	}
	c.send(to, &m)
}

// VotedAt is like [Core.Voted] with the vote Yes, and adds the time that a [txn.Timestamper] proposed.
func (c *Core) VotedAt(now time.Time, id txn.ID, proposed clock.Timestamp) error {
	if p := c.part.Get(id); p != nil && p.phase == Voting {
		p.time = proposed.Time
	}
	return c.Voted(now, id, txn.Yes, "")
}

// CommitTime returns the commit time of a transaction, for the handler of [CommitAsked]. The time is zero if no
// participant proposed a time, or if this node knows of no such commit.
func (c *Core) CommitTime(id txn.ID) clock.Timestamp {
	if p := c.part.Get(id); p != nil && (p.phase == Committing || p.phase == Committed) {
		return clock.Timestamp{Time: p.time}
	}
	if t := c.coord.Get(id); t != nil && t.phase == Committing {
		return clock.Timestamp{Time: t.time}
	}
	return clock.Timestamp{Time: c.recent.Get(id).time}
}

// awaitsVote reports whether the resource's Prepare is running.
func (p *part) awaitsVote() bool { return p.phase == Voting || p.phase == Refused && p.doomed }

// Voted reports the resource's vote after [PrepareAsked]. It returns [txn.ErrUnknown] if no PrepareAsked is pending for
// the ID.
func (c *Core) Voted(now time.Time, id txn.ID, v txn.Vote, reason string) error {
	c.now = now
	p := c.part.Get(id)
	if p == nil || !p.awaitsVote() {
		return fmt.Errorf("twophase: vote on %s without a pending PrepareAsked: %w", id, txn.ErrUnknown)
	}
	if v > txn.ReadOnly {
		v = txn.No
	}
	if c.closing && v == txn.Yes {
		v, reason = txn.No, shutdown.Reason
	}
	if p.doomed {
		p.doomed = false
		if p.phase == Voting {
			p.phase, p.certain = Aborting, true
		}
		c.out.Emit(AbortAsked{id})
		return nil
	}
	switch v {
	case txn.Yes:
		p.phase, p.logged = Prepared, true
		c.save(&record{kind: recordPrepared, openTxn: openTxn{id, p.members, p.time}})
		c.timers.Set(&p.timer, now.Add(c.cfg.InquireAfter))
	case txn.ReadOnly:
		c.remember(id, ending{outcome: readOnly})
		c.dropPart(p)
	default:
		p.phase, p.reason = Aborting, reason
		c.out.Emit(AbortAsked{id})
	}
	c.vote(p.coordinator, id, v, reason)
	return nil
}

func (c *Core) onDecision(from coterie.NodeID, m *message) error {
	node := m.node
	if from != node {
		return fmt.Errorf("the coordinator is %s", node)
	}
	p := c.part.Get(m.id)
	if p == nil {
		return c.decisionOnUnknown(from, m)
	}
	if m.outcome == committed {
		switch p.phase {
		case Prepared:
			c.commitPart(p, m.time)
		case Committing, Committed: // the acknowledgement is on its way
		default:
			return fmt.Errorf("the participant's phase is %v: %w", p.phase, txn.ErrContradiction)
		}
		return nil
	}
	if p.phase == Committing || p.phase == Committed {
		return fmt.Errorf("the participant's phase is %v: %w", p.phase, txn.ErrContradiction)
	}
	c.abortPart(p)
	return nil
}

// decisionOnUnknown: a commit was done and forgotten, or it would stand in the log. An abort may concern work that the
// node does not know.
func (c *Core) decisionOnUnknown(from coterie.NodeID, m *message) error {
	before := c.recent.Get(m.id)
	switch {
	case before.outcome == readOnly && m.outcome == aborted: // the vote has not arrived
	case before.known() && before.outcome != m.outcome:
		return fmt.Errorf("the outcome on this node was %v: %w", before.outcome, txn.ErrContradiction)
	case m.outcome == committed:
		c.sendAck(from, m.id)
	case !before.known() && c.part.Len() < 2*c.cfg.MaxOpen:
		c.newPart(m.id, Aborting).certain = true
		c.emitEarly(AbortAsked{m.id})
	}
	return nil
}

// commitPart obeys the decision to commit.
func (c *Core) commitPart(p *part, at uint64) {
	p.phase, p.time = Committing, at
	c.timers.Set(&p.timer, time.Time{})
	c.emitEarly(CommitAsked{p.id})
}

// abortPart obeys the decision to abort.
func (c *Core) abortPart(p *part) {
	c.timers.Set(&p.timer, time.Time{})
	switch p.phase {
	case Voting:
		p.doomed = true
	case Working, Prepared:
		p.phase, p.certain = Aborting, true
		c.emitEarly(AbortAsked{p.id})
	case Aborting:
		p.certain = true
	case Refused:
		p.phase, p.certain = Aborting, true
		if p.doomed { // the resource has not answered Prepare yet
			p.phase = Voting
		} else if p.settled {
			c.finishAborted(p)
		}
	default: // the callers know that it is not committing
	}
}

// Settled reports that the resource has done the work of CommitAsked or AbortAsked. The error is txn.ErrUnknown for an
// ID without such a request.
func (c *Core) Settled(now time.Time, id txn.ID) error {
	c.now = now
	p := c.part.Get(id)
	switch {
	case p != nil && p.phase == Committing:
		// The part stays until the record is saved: a repeated decision must not be acknowledged before that.
		p.phase = Committed
		c.remember(id, ending{committed, p.time})
		c.saveLazily(recordFinished, id)
		c.done = append(c.done, p)
		if c.lazyBy.IsZero() {
			c.lazyBy = now.Add(linger)
		}
	case p != nil && p.phase == Aborting:
		c.finishAborted(p)
	case p != nil && p.phase == Refused:
		p.settled = true
	default:
		return fmt.Errorf("twophase: settled %s without a pending CommitAsked or AbortAsked: %w", id, txn.ErrUnknown)
	}
	return nil
}

// finishAborted drops a part after its resource has aborted. If a crash loses the record of this, the part is in doubt
// again and asks its coordinator. The coordinator answers "aborted" for a transaction that it does not know.
func (c *Core) finishAborted(p *part) {
	if p.certain {
		c.remember(p.id, ending{outcome: aborted})
	}
	if p.logged {
		c.saveLazily(recordFinished, p.id)
	}
	c.dropPart(p)
}

package raft

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// pendingChange is a change of members that a call waits for.
type pendingChange struct {
	id    uint64
	index uint64 // the index of the configuration that ends the change; 0 until that is appended

	// While new voters catch up as learners:
	wish  *Change
	added []coterie.NodeID // the learners that were no members before
	since instant
	until instant // if not 0, the change fails when a new voter is not fit by then

	trialEnd instant // if not 0, the transport has the new addresses already; see tryAddresses
}

// Reconfigure changes the members. The answer is a Done with the id, when the new configuration is committed. Only one
// change runs at a time, and none before the leader has committed an entry of its term. Otherwise two majorities that
// do not meet could come about (raft-dev, "bug in single-server membership changes", 2015).
//
// A node is fit if it has answered lately and has applied the log. New voters are learners until they are fit. If one of them
// does not answer for four election time-outs, the change is withdrawn, with ErrNotCaughtUp. If no majority of the next voters is
// fit within two election time-outs, the change is refused, with coterie.ErrNoQuorum. A new witness is not fit, because it gets
// the log only as a member. If that majority needs a voter whose address changes, the leader tries the address first: see
// [Node.Move].
func (c *Core) Reconfigure(now time.Time, id uint64, change Change) {
	c.enter(now)
	defer c.checkInvariants()
	c.reconfigure(id, change, 0)
}

// busy reports whether a change of members must wait.
func (c *Core) busy() bool {
	l := c.lead
	return l.transfer.pending() || c.conf.Joint() || c.conf.index > c.committed || l.change.id != 0 || c.committed < l.begin
}

func (c *Core) reconfigure(id uint64, change Change, until instant) {
	l := c.lead
	if l == nil {
		c.finish(id, c.notLeader())
		return
	}
	if l.change.wish != nil && len(change.Set) == 0 && len(change.Remove) > 0 && within(change.Remove, l.change.added) {
		c.withdraw(fmt.Errorf("%w: the change was withdrawn", ErrInvalidChange))
		l.change.id = id
		return
	}
	if c.busy() {
		c.finish(id, ErrBusy)
		return
	}
	var next Membership
	change, err := c.conf.arrivals.resolve(change, c.conf.Membership)
	if err == nil {
		next, err = change.apply(c.conf.Membership)
	}
	if err != nil || next.Equal(c.conf.Membership) {
		c.finish(id, err)
		return
	}
	c.noteWork()
	l.change = pendingChange{id: id, wish: &change, since: c.now, until: until}
	if entry, added := c.withNewcomers(next); len(added) > 0 {
		l.change.added = added
		c.appendMembers(entry)
		return
	}
	c.proceedChange()
}

func within(some, all []coterie.NodeID) bool {
	return !slices.ContainsFunc(some, func(id coterie.NodeID) bool { return !slices.Contains(all, id) })
}

// withNewcomers adds the new voters of the next configuration to the present one, as learners. It returns their names too.
func (c *Core) withNewcomers(next Membership) (m Membership, added []coterie.NodeID) {
	m = c.conf.clone()
	for _, member := range next.Members {
		if _, known := c.conf.Find(member.ID); !known && member.Role == Voter {
			member.Role = Learner
			added = append(added, member.ID)
			m.Members = append(m.Members, member)
		}
	}
	sortMembers(m.Members)
	return m, added
}

// proceedChange appends the configuration that was wished for, once its new voters are fit.
func (c *Core) proceedChange() {
	l := c.lead
	if l.change.wish == nil || c.conf.index > c.committed {
		return
	}
	next, err := l.change.wish.apply(c.conf.Membership)
	for i := 0; err == nil && i < len(next.Members); i++ {
		m := &next.Members[i]
		old, _ := c.conf.Find(m.ID)
		if m.Role != Voter || old.Role != Learner {
			continue
		}
		switch p := l.find(m.ID); {
		case c.fit(p):
		case l.change.until != 0 && c.now >= l.change.until:
			err = ErrNotCaughtUp
		case c.now >= max(p.presence.heard, l.change.since)+4*c.cfg.ElectionTimeout:
			err = fmt.Errorf("%w: %s does not answer at %q", ErrNotCaughtUp, m.ID, m.Address)
		default:
			return
		}
	}
	if err == nil && l.change.trialEnd == 0 {
		err = c.feasible(next)
		if err != nil && c.now < l.change.since+2*c.cfg.ElectionTimeout {
			return // a new leader has not heard from everybody yet
		}
	}
	if err == nil {
		var pending bool
		if pending, err = c.tryAddresses(next); pending {
			return
		}
	}
	if err != nil {
		c.withdraw(err)
		return
	}
	l.change.wish = nil
	c.appendMembers(c.conf.stepTo(next))
}

// withdraw ends a change whose new voters are learners, and removes those that were added for it.
func (c *Core) withdraw(err error) {
	change := c.lead.change
	c.lead.change = pendingChange{}
	c.endTrial(change)
	c.finish(change.id, err)
	if len(change.added) > 0 {
		next := c.conf.clone()
		next.Members = slices.DeleteFunc(next.Members, func(m Member) bool { return slices.Contains(change.added, m.ID) })
		c.appendMembers(next)
	}
}

// feasible returns an error unless a majority of the next voters is fit: else the change could not be committed, nor taken
// back. The voters in except do not count.
func (c *Core) feasible(next Membership, except ...coterie.NodeID) error {
	up, voters := 0, next.Voters()
	var down []coterie.NodeID
	for _, id := range voters {
		p := c.lead.find(id)
		if id == c.cfg.ID || p != nil && !p.seat.leaving && c.fit(p) && p.presence.atNewAddress() && !slices.Contains(except, id) {
			up++
			continue
		}
		down = append(down, id)
	}
	if 2*up <= len(voters) {
		return fmt.Errorf("%w: %v do not answer, are not up to date or are new witnesses, of the voters %v that the change would leave",
			coterie.ErrNoQuorum, down, voters)
	}
	return nil
}

// Promote makes a learner that has caught up a voter. If the learner has the log, the call waits up to two election time-outs
// for its state machine. The answer is a Done with the id.
func (c *Core) Promote(now time.Time, id uint64, learner coterie.NodeID) {
	c.enter(now)
	defer c.checkInvariants()
	m, ok := c.conf.Find(learner)
	if c.lead != nil {
		if !ok || m.Role != Learner {
			c.finish(id, fmt.Errorf("%w: %s is no learner", ErrInvalidChange, learner))
			return
		}
		if !c.caughtUp(c.lead.find(learner)) {
			c.finish(id, ErrNotCaughtUp)
			return
		}
	}
	c.reconfigure(id, Change{Set: []Member{{ID: learner, Priority: m.Priority}}}, c.now+2*c.cfg.ElectionTimeout)
}

// promote makes a learner that asks for it a voter once it is fit.
func (c *Core) promote() {
	if c.busy() {
		return
	}
	for _, p := range c.lead.peers {
		m, ok := c.conf.Find(p.id)
		if !ok || m.Role != Learner || !m.AutoPromote || !c.fit(p) {
			continue
		}
		m.Role, m.AutoPromote = Voter, false
		next, err := Change{Set: []Member{m}}.apply(c.conf.Membership)
		if err == nil && c.feasible(next) == nil {
			c.metrics.Promotions++
			c.appendMembers(c.conf.stepTo(next))
			return
		}
	}
}

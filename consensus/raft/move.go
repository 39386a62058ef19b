package raft

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// Move changes only a member's address. The result is a [Done] event with the id.
func (c *Core) Move(now time.Time, id uint64, member coterie.NodeID, address string) {
	c.enter(now)
	defer c.checkInvariants()
	m, ok := c.state.conf.Find(member)
	switch {
	case c.server.lead != nil && !ok:
		c.state.finish(id, fmt.Errorf("%w: %s is not a member", ErrInvalidChange, member))
	case address == "":
		c.state.finish(id, fmt.Errorf("%w: the new address of %s is empty", ErrInvalidChange, member))
	default:
		m.Address = address
		c.server.reconfigure(id, Change{Set: []Member{m}}, 0)
	}
}

// tryAddresses gives the transport the new addresses before the log has them, if the next majority needs a voter that moves. A wrong
// address in the log would leave no majority to correct it. The trial lasts until no answer over a former address counts as recent.
//
// The leader cannot try its own address. If the leader moves, every voter that moves with it must therefore answer.
func (c *memberChange) tryAddresses(next Membership) (pending bool, err error) {
	trial, moved, leaderMoves := c.untried(next)
	switch {
	case c.trialEnd == 0:
		othersSuffice := !leaderMoves && c.peers.feasible(next, moved...) == nil
		if len(moved) == 0 || othersSuffice {
			for _, id := range moved {
				c.peers.find(id).presence.move(c.state.now + c.state.cfg.ElectionTimeout)
			}
			return false, nil
		}
		c.trialEnd = c.state.now + 2*c.state.cfg.ElectionTimeout
		c.contact.Outlast(c.trialEnd, c.state.cfg.ElectionTimeout)
		c.state.locate(trial)
		return true, nil
	case c.state.now < c.trialEnd:
		return true, nil
	}
	unfit := func(id coterie.NodeID) bool { return !c.peers.fit(c.peers.find(id)) }
	leaderAtRisk := leaderMoves && slices.ContainsFunc(moved, unfit)
	if leaderAtRisk || c.peers.feasible(next) != nil {
		return false, fmt.Errorf("%w: too few of %v respond at their new addresses; check the addresses, and start the nodes there first",
			coterie.ErrNoQuorum, moved)
	}
	return false, nil
}

// untried returns the present members with the next addresses of the peers, and the other voters that move.
func (c *memberChange) untried(next Membership) (trial Membership, moved []coterie.NodeID, leaderMoves bool) {
	trial = c.state.conf.clone()
	for i, old := range trial.Members {
		switch m, ok := next.Find(old.ID); {
		case !ok || !part.Untried(old.Address, m.Address, c.state.cfg.listed[m.ID]):
		case m.ID == c.state.cfg.ID:
			leaderMoves = true
		default:
			trial.Members[i].Address = m.Address
			if m.votes() {
				moved = append(moved, m.ID)
			}
		}
	}
	return trial, moved, leaderMoves
}

// arrivals says whether a member has moved: a learner since it became one, and a voter since it got its priority. A member is
// missing if a snapshot hides that.
//
// A Member with only the ID and the present address can repeat a move. It can also repeat a call that adds a voter, or set
// the priority to 0. Only the past tells these apart.
type arrivals map[coterie.NodeID]bool

// note takes one change of the configuration.
func (a *arrivals) note(before, after Membership) {
	maps.DeleteFunc(*a, func(id coterie.NodeID, _ bool) bool { return !after.has(id) })
	if len(before.Members) == 0 {
		return
	}
	for _, m := range after.Members {
		switch old, was := before.Find(m.ID); {
		case m.Role == Voter && m.Priority != old.Priority:
			delete(*a, m.ID)
		case was && m.Address != old.Address:
			a.set(m.ID, true)
		case m.Role == Learner && old.Role != Learner:
			a.set(m.ID, false)
		}
	}
}

func (a *arrivals) set(id coterie.NodeID, moved bool) {
	if *a == nil {
		*a = arrivals{}
	}
	(*a)[id] = moved
}

// resolve returns the change without the effect of entries that repeat a move.
func (a *arrivals) resolve(change Change, present Membership) (Change, error) {
	change.Set = slices.Clone(change.Set)
	for i, set := range change.Set {
		old, member := present.Find(set.ID)
		if !member || !set.bare() || set.Address != old.Address {
			continue
		}
		switch moved, known := (*a)[set.ID]; {
		case moved || old.Role == Witness:
			change.Set[i] = old
		case old.Role == Learner && !known:
			return change, fmt.Errorf("%w: %s is a learner at %q already; call Promote to make it a voter", ErrInvalidChange, set.ID, set.Address)
		}
	}
	return change, nil
}

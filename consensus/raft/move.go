package raft

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Move gives a member another address, and changes nothing else. The answer is a Done with the id.
func (c *Core) Move(now time.Time, id uint64, member coterie.NodeID, address string) {
	c.enter(now)
	defer c.checkInvariants()
	m, ok := c.conf.Find(member)
	switch {
	case c.lead != nil && !ok:
		c.finish(id, fmt.Errorf("%w: %s is no member", ErrInvalidChange, member))
	case address == "":
		c.finish(id, fmt.Errorf("%w: the new address of %s is empty", ErrInvalidChange, member))
	default:
		m.Address = address
		c.reconfigure(id, Change{Set: []Member{m}}, 0)
	}
}

// arrivals says for each learner whether it has moved since it became one. A learner is missing if a snapshot hides that.
//
// A Member with only the ID and the present address of a learner can repeat a move, or a call that adds a voter. Only the
// past tells the two apart.
type arrivals map[coterie.NodeID]bool

// note takes one change of the configuration.
func (a *arrivals) note(before, after Membership) {
	maps.DeleteFunc(*a, func(id coterie.NodeID, _ bool) bool { return !after.has(id) })
	for _, m := range after.Members {
		old, was := before.Find(m.ID)
		moved := was && old.Address != m.Address
		if m.Role != Learner || old.Role == Learner && !moved || len(before.Members) == 0 {
			continue
		}
		if *a == nil {
			*a = arrivals{}
		}
		(*a)[m.ID] = moved
	}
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
		case old.Role != Learner || moved:
			change.Set[i] = old
		case !known:
			return change, fmt.Errorf("%w: %s is a learner at %q already; call Promote to make it a voter", ErrInvalidChange, set.ID, set.Address)
		}
	}
	return change, nil
}

package twophase

import (
	"time"

	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/shutdown"
)

// beginClose votes No for the running calls of Prepare, so that their coordinators need not wait. Voted keeps that promise.
func (c *Core) beginClose(now time.Time) {
	c.now = now
	c.closing = true
	for _, p := range c.sortedParts() {
		if p.phase == Voting {
			c.vote(p.coordinator, p.id, txn.No, shutdown.Reason)
		}
	}
}

// drained reports whether the node can stop without leaving a transaction prepared, here or at another node.
func (c *Core) drained() bool {
	for t := range c.coord.Values() {
		if t.phase != Committing {
			return false
		}
	}
	for p := range c.part.Values() {
		if p.mayBePrepared() {
			return false
		}
	}
	return true
}

// mayBePrepared reports whether the resource may hold a promise for the part.
func (p *part) mayBePrepared() bool {
	switch p.phase {
	case Voting, Prepared, Committing, Aborting:
		return true
	case Refused:
		return !p.settled
	default:
		return false
	}
}

// abortUndecided aborts the undecided transactions that this node coordinates.
func (c *Core) abortUndecided(now time.Time) {
	c.now = now
	for _, t := range c.sortedCoords() {
		if t.phase != Committing {
			c.decideAbort(t, c.cfg.ID, shutdown.Reason)
		}
	}
}

package sqltxn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/txn"
)

// Branch is the prepared part of a transaction in one database.
type Branch struct {
	ID       txn.ID        // the same in all databases
	Database string        // the name in the Config of its instance
	Journal  string        // the identity of the journal or the table with the decision, which Open logs
	Age      time.Duration // since the transaction began, by the clock of its instance; up to a second too high
	Own      bool          // this Coordinator ends the branch, or else the Node of its Participant
}

// InDoubt lists the prepared branches of all instances, the oldest first. Under load it shows the commits in progress too.
// If a database fails, InDoubt returns the branches of the other databases with the error.
func (c *Coordinator) InDoubt(ctx context.Context) (branches []Branch, err error) {
	seen := map[xid]bool{} // two databases of one MySQL server have the same list
	for _, m := range c.members {
		found, failure := m.list(ctx)
		err = errors.Join(err, failure)
		for _, x := range found {
			if !seen[x] {
				branches = append(branches, Branch{x.id, x.database, identityName(x.journal), x.age(), c.ends(x)})
			}
			seen[x] = true
		}
	}
	slices.SortFunc(branches, func(a, b Branch) int { return cmp.Compare(b.Age, a.Age) })
	return branches, err
}

// ends reports whether this Coordinator, or the Node of its Participant, ends a branch.
func (c *Coordinator) ends(x xid) bool {
	return c.tableDecides(x) || c.journalDecides(x.id) || (c.ofJournal(x) && ofNode(x.id))
}

func (c *Coordinator) tableDecides(x xid) bool {
	return c.withTable(x.journal) != nil && c.withTable(x.table) != nil
}

func (c *Coordinator) journalDecides(id txn.ID) (own bool) {
	if c.journal != nil {
		_, own = c.journal.outcome(id)
	}
	return own
}

func (c *Coordinator) ofJournal(x xid) bool {
	return c.journal != nil && x.journal == c.journal.identity
}

// Resolve commits or rolls back all branches with the ID and the Journal of b. The journal or the table with the decision must be lost
// for good. This Coordinator should have all databases of the transaction. A wrong choice splits it: see the package comment.
//
// The error is txn.ErrUnknown if no database has a branch, and txn.ErrContradiction if this Coordinator has the decision.
// Only the Nodes know the decision for a Participant, so ask the Status of each Node first.
// After any other error, repeat the call with the same choice.
func (c *Coordinator) Resolve(ctx context.Context, b Branch, commit bool) (err error) {
	id := b.ID
	if c.journalDecides(id) {
		return fmt.Errorf("sqltxn: the journal decides %s: %w", id, txn.ErrContradiction)
	}
	found, decided := false, false
	for _, m := range c.members {
		_, failure := m.settle(ctx, anyTable, func(x xid) outcome {
			if x.id != id || identityName(x.journal) != b.Journal {
				return unknown
			}
			found = true
			if c.tableDecides(x) {
				decided = true
				return unknown
			}
			return outcomeOf(commit)
		})
		err = errors.Join(err, failure)
	}
	if decided {
		return fmt.Errorf("sqltxn: the table decides %s: %w", id, txn.ErrContradiction)
	}
	if err == nil && !found {
		return fmt.Errorf("sqltxn: %q: %w", id, txn.ErrUnknown)
	}
	c.log.Warn("sqltxn: an operator has decided a transaction", "id", id, "commit", commit, "err", err)
	return err
}

// Metrics counts the work of a Coordinator since Open.
type Metrics struct {
	Committed     uint64        `help:"Transactions of Run that have committed."`
	Aborted       uint64        `help:"Transactions of Run that were aborted."`
	Failures      uint64        `help:"Times that the prepared transactions of a database could not be listed or ended, or its table could not be cleaned or audited."`
	InDoubt       int           `help:"Prepared transactions of all instances, in the newest list of each database."`
	OldestInDoubt time.Duration `help:"The age of the oldest of these transactions."`
	ListAge       time.Duration `help:"The age of the oldest of these lists. It grows while a database gives no connection or no response."`
	LostBranches  uint64        `help:"Parts of committed transactions that their databases have lost. It needs Config.Audit, and the log has the IDs."`
}

// Metrics returns the counters. It asks no database.
func (c *Coordinator) Metrics() Metrics {
	metrics := Metrics{Committed: c.committed.Load(), Aborted: c.aborted.Load(), Failures: c.failures.Load(), LostBranches: c.lost.Load()}
	ids := map[txn.ID]bool{}
	for _, m := range c.members {
		listed := m.listed.load()
		metrics.ListAge = max(metrics.ListAge, time.Since(listed.at))
		for _, x := range listed.branches {
			ids[x.id] = true
			metrics.OldestInDoubt = max(metrics.OldestInDoubt, x.age())
		}
	}
	metrics.InDoubt = len(ids)
	return metrics
}

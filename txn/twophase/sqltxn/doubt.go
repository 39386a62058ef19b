package sqltxn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/txn"
)

const (
	sweepInterval = time.Second
	warnAge       = time.Minute
)

// watch sweeps until Close. One sweep at the start would not do: a server may execute a PREPARE after its sender has given up or died.
func (c *Coordinator) watch(m *member) {
	for backoff.Sleep(c.lifetime, sweepInterval) == nil {
		c.sweep(c.lifetime, m)
		if !c.journal.checkpointDue() {
			continue
		}
		settled := uint64(math.MaxUint64)
		for _, other := range c.members {
			settled = min(settled, other.settled.Load())
		}
		if err := c.journal.checkpoint(settled); err != nil {
			c.log.Error("sqltxn: the journal has failed", "err", err)
		}
	}
}

// sweep ends the branches of this instance that no call looks after.
func (c *Coordinator) sweep(ctx context.Context, m *member) {
	first := c.journal.firstActive()
	left, err := m.settle(ctx, c.outcome)
	if err == nil || left != nil {
		m.listed.Store(&listing{left, time.Now()})
	}
	if err == nil {
		m.settled.Store(first)
	} else if ctx.Err() == nil {
		c.failures.Add(1)
		if c.notices.Due("sweep " + m.name) {
			c.log.Warn("sqltxn: prepared transactions cannot be listed or ended", "err", err)
		}
	}
	if i := slices.IndexFunc(left, func(x xid) bool { return x.age() > warnAge }); i >= 0 && c.notices.Due("doubt "+m.name) {
		c.log.Warn("sqltxn: a transaction stays in doubt and holds its locks; start the instance with its journal, or see Resolve",
			"database", m.name, "id", left[i].id, "journal", journalName(left[i].journal), "age", left[i].age())
	}
}

func (c *Coordinator) outcome(x xid) outcome {
	if x.journal != c.journal.identity {
		return unknown
	}
	if m := c.members[x.database]; m != nil && m.participant.prepareWasLost(x) {
		return aborted
	}
	o, _ := c.journal.outcome(x.id)
	return o
}

func journalName(identity uint64) string { return fmt.Sprintf("%016x", identity) }

// Branch is the prepared part of a transaction in one database.
type Branch struct {
	ID       txn.ID        // the same in all databases
	Database string        // the name in the Config of its instance
	Journal  string        // the identity of that instance, which Open logs
	Age      time.Duration // since the transaction began, by the clock of that instance; up to a second too high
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
				_, own := c.journal.outcome(x.id)
				own = own || (x.journal == c.journal.identity && ofNode(x.id))
				branches = append(branches, Branch{x.id, x.database, journalName(x.journal), x.age(), own})
			}
			seen[x] = true
		}
	}
	slices.SortFunc(branches, func(a, b Branch) int { return cmp.Compare(b.Age, a.Age) })
	return branches, err
}

// Resolve commits or rolls back all branches with the ID and the Journal of b. The journal with the decision must be lost for good,
// and this Coordinator should have all databases of the transaction. A wrong choice splits it: see the package comment.
//
// The error is txn.ErrUnknown if no database has a branch, and txn.ErrContradiction for a transaction of this Coordinator's Run.
// Only the Nodes know the decision for a Participant, so ask the Status of each Node first.
// After any other error, repeat the call with the same choice.
func (c *Coordinator) Resolve(ctx context.Context, b Branch, commit bool) (err error) {
	id := b.ID
	if _, own := c.journal.outcome(id); own {
		return fmt.Errorf("sqltxn: the journal decides %s: %w", id, txn.ErrContradiction)
	}
	found := false
	for _, m := range c.members {
		_, failure := m.settle(ctx, func(x xid) outcome {
			if x.id != id || journalName(x.journal) != b.Journal {
				return unknown
			}
			found = true
			return outcomeOf(commit)
		})
		err = errors.Join(err, failure)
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
	Failures      uint64        `help:"Times that the prepared transactions of a database could not be listed or ended."`
	InDoubt       int           `help:"Prepared transactions of all instances, in the newest list of each database."`
	OldestInDoubt time.Duration `help:"The age of the oldest of these transactions."`
	ListAge       time.Duration `help:"The age of the oldest of these lists. It grows while a database gives no connection or no response."`
}

// Metrics returns the counters. It asks no database.
func (c *Coordinator) Metrics() Metrics {
	metrics := Metrics{Committed: c.committed.Load(), Aborted: c.aborted.Load(), Failures: c.failures.Load()}
	ids := map[txn.ID]bool{}
	for _, m := range c.members {
		listed := m.listed.Load()
		metrics.ListAge = max(metrics.ListAge, time.Since(listed.at))
		for _, x := range listed.branches {
			ids[x.id] = true
			metrics.OldestInDoubt = max(metrics.OldestInDoubt, x.age())
		}
	}
	metrics.InDoubt = len(ids)
	return metrics
}

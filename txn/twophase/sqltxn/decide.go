package sqltxn

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/coterie-go/coterie/txn"
)

// decider makes the decision of one Run durable.
type decider interface {
	xid(d *database) xid
	// open follows the work. It returns the branches that must prepare.
	open(ctx context.Context, branches []*session) ([]*session, error)
	// commit follows the last PREPARE. The error gives the reason for any outcome but committed.
	// It calls abandon before a long wait, so that other instances can end the prepared branches.
	commit(ctx context.Context, abandon func()) (outcome, error)
	// release leaves the remaining branches to the recovery.
	release()
}

func (c *Coordinator) newDecider(first *member) (txn.ID, decider, error) {
	if first.table != nil {
		d := &tableDecider{id: randomID(), home: first.database, identity: first.table.identity()}
		return d.id, d, nil
	}
	number, id, err := c.journal.begin()
	return id, journalDecider{c, id, number}, err
}

// journalDecider appends the decision to the journal in Config.Dir.
type journalDecider struct {
	c      *Coordinator
	id     txn.ID
	number uint64
}

func (j journalDecider) xid(d *database) xid { return newXID(j.id, j.c.journal.identity, d.name) }

func (journalDecider) open(_ context.Context, branches []*session) ([]*session, error) {
	return branches, nil
}

func (j journalDecider) commit(context.Context, func()) (outcome, error) {
	if err := j.c.journal.commit(j.number); err != nil {
		j.c.log.Error("sqltxn: the journal has failed, so rows stay locked until the next start", "id", j.id, "err", err)
		return unknown, err
	}
	return committed, nil
}

func (j journalDecider) release() { j.c.journal.release(j.number) }

// tableDecider inserts a row inside the branch of the first database, the home. The commit of that branch is the decision.
type tableDecider struct {
	id       txn.ID
	home     *database
	identity uint64   // the identity of the home's table
	branch   *session // at the home
	all      []*session
}

func (t *tableDecider) xid(d *database) xid {
	x := newXID(t.id, t.identity, d.name)
	x.table = d.table.identity()
	x.decides = d == t.home
	return x
}

// The row must precede each PREPARE. Suppose that a branch is prepared first, and this instance pauses. Another instance finds
// no row, and rolls the branch back. This instance then wakes and commits the home.
func (t *tableDecider) open(ctx context.Context, branches []*session) (others []*session, err error) {
	t.all = branches
	var tables []string
	for _, s := range branches {
		if s.xid.decides {
			t.branch = s
			continue
		}
		others = append(others, s)
		tables = append(tables, identityName(s.xid.table))
	}
	t.branch.hasRow = true
	t.branch.rowEpoch = t.home.table.last.Load().epoch
	// Suppose that the address has moved to another database. The recovery would look for the row in the previous one.
	// The label is a duplicate only in the right table. A SELECT would make serializable transactions conflict.
	insert := t.home.table.insertMissing(row{string(t.id), t.branch.rowEpoch, strings.Join(tables, " ")}, label(t.identity))
	inserted, err := t.branch.afterWork(ctx, insert)
	if err == nil && inserted != 1 {
		err = t.home.wrap(errOtherTable)
	}
	return others, err
}

var errForgotten = errors.New("the commit was not confirmed, and the decision may have been deleted since")

func (t *tableDecider) commit(ctx context.Context, abandon func()) (outcome, error) {
	o, err := t.commitHome(ctx, abandon)
	if o == committed {
		keepReceipts(t.all)
	}
	return o, err
}

func (t *tableDecider) commitHome(ctx context.Context, abandon func()) (outcome, error) {
	var l lookup
	lookUp := func(ctx context.Context, conn *sql.Conn) (err error) {
		l, err = t.home.table.lookUp(ctx, conn, string(t.id))
		return cmp.Or(err, l.pending, l.verify(t.identity))
	}
	failure := t.branch.commitOnePhase(ctx, lookUp)
	if failure == nil {
		return committed, nil
	}
	if l.outcome(t.branch.xid) == unknown {
		abandon()
		if err := persist(ctx, func() error { return t.home.atPrimary(ctx, lookUp) }); err != nil {
			//nolint:errorlint // callers repeat a transaction after the error of a context or a connection
			return unknown, fmt.Errorf("%v; %v", failure, err)
		}
	}
	// Suppose that this instance has paused for an hour. Other instances have committed the branches and deleted the row.
	// If Run reported an abort, its caller would repeat the transaction.
	if l.outcome(t.branch.xid) == aborted && t.branch.rowEpoch <= l.expired() {
		return unknown, errForgotten
	}
	return l.outcome(t.branch.xid), failure
}

func (*tableDecider) release() {}

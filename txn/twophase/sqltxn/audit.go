package sqltxn

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

// auditor compares the receipts of one database with its table. One goroutine uses it.
type auditor struct {
	c *Coordinator
	m *member

	// These fields describe the last complete audit.
	began  time.Time
	newest receipt // the newest row that it has found, or the zero value
}

// run audits once in each epoch, and at Close. It repeats a failed audit sooner, because the first lost rows expire about
// two epochs after a failover.
func (a *auditor) run(lifetime context.Context) {
	a.began = time.Now()
	for backoff.Sleep(lifetime, epochSeconds*time.Second) == nil {
		_ = persist(lifetime, func() error { // it fails only at Close
			err := a.audit(lifetime)
			a.c.report(lifetime, "the audit cannot read its rows", a.m, err)
			return err
		})
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(lifetime), responseTimeout)
	defer cancel()
	if err := a.audit(ctx); err != nil {
		a.warn("the last commits before Close", "err", err)
	}
}

// audit reports each row that the database has lost, once.
func (a *auditor) audit(ctx context.Context) error {
	m, began := a.m, time.Now()
	if m.receipts.isEmpty() {
		a.began = began
		return nil
	}
	var h header
	err := m.atPrimary(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
		h, err = m.table.refresh(ctx, conn)
		return err
	})
	if err != nil {
		return err
	}
	if count := m.receipts.drop(func(r receipt) bool { return r.table != h.identity }); count > 0 {
		a.warn("earlier commits", "commits", count, "err", errOtherTable)
	}
	due := m.receipts.find(h.mustHave)
	if len(due) == maxReceipts {
		a.c.report(ctx, "the audit is incomplete", m, m.wrap(fmt.Errorf("it checks only the last %d commits", maxReceipts)))
	}
	var newest receipt
	for batch := range slices.Chunk(due, cleanupBatch) {
		var lost map[receipt]bool
		err := m.atPrimary(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
			lost, err = m.table.lost(ctx, conn, batch)
			return err
		})
		if err != nil {
			return err
		}
		a.reportLost(lost)
		if last := batch[len(batch)-1]; !lost[last] {
			newest = last
		}
	}
	a.reportGap(*m.table.last.Load())
	a.began = began
	a.newest = newest
	return nil
}

func (a *auditor) reportLost(lost map[receipt]bool) {
	if len(lost) == 0 {
		return
	}
	for r := range lost {
		a.c.log.Error("sqltxn: a database has lost its part of a committed transaction", "database", a.m.name, "id", r.rowID())
	}
	a.c.lost.Add(uint64(len(lost)))
	a.m.receipts.drop(func(r receipt) bool { return lost[r] })
	if lost[a.newest] {
		a.newest = receipt{}
	}
}

// reportGap warns if lost rows may have expired since the last audit. Otherwise the operator would take a part of the IDs for all.
func (a *auditor) reportGap(h header) {
	// A failover loses the end of the server's log. So if this row is still there, all lost rows are younger, and were due.
	if h.mustHave(a.newest) {
		return
	}
	gap := time.Since(a.began)
	if count := len(a.m.receipts.find(h.mayHaveMissed(gap))); count > 0 {
		a.warn("some commits, because it was interrupted; after a failover, compare the databases", "commits", count, "interruption", gap)
	}
}

// mayHaveMissed selects the expired rows that a failover within the past gap may have lost. There are none for a usual gap.
func (h header) mayHaveMissed(gap time.Duration) func(receipt) bool {
	// The first epoch of a new primary ends at once, and the servers count whole seconds.
	epochs := 1 + int64((gap+time.Second)/(epochSeconds*time.Second))
	oldest := h.epoch - epochs - 1 // an instance learns of a new epoch a little late
	return func(r receipt) bool { return oldest <= r.epoch && r.epoch <= h.expired() }
}

func (a *auditor) warn(subject string, attributes ...any) {
	a.c.failures.Add(1)
	a.c.log.With("database", a.m.name).Warn("sqltxn: the audit cannot check "+subject, attributes...)
}

// lost returns the receipts whose rows are gone, although the cleanup cannot have deleted them.
//
// A row passes from a prepared branch to the table, and is deleted only after the header has advanced. Reads in this
// order cannot miss it at each place.
func (t *table) lost(ctx context.Context, conn *sql.Conn, batch []receipt) (map[receipt]bool, error) {
	branches, err := t.dialect.prepared(ctx, conn)
	if err != nil {
		return nil, err
	}
	prepared := map[string]bool{}
	for _, x := range branches {
		prepared[string(x.id)] = true
	}
	var ids []string
	sought := map[string]receipt{}
	for _, r := range batch {
		if id := r.rowID(); !prepared[id] && t.last.Load().mustHave(r) {
			ids = append(ids, id)
			sought[id] = r
		}
	}
	if count, err := t.count(ctx, conn, ids); err != nil || count == len(ids) {
		return nil, err
	}
	// An uncommitted row belongs to a branch that MariaDB hides.
	rows, err := t.readAt(ctx, conn, sql.LevelReadUncommitted, idIn(ids), len(ids))
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		delete(sought, r.id)
	}
	h, err := t.refresh(ctx, conn)
	if err != nil {
		return nil, err
	}
	lost := map[receipt]bool{}
	for _, r := range sought {
		if h.mustHave(r) {
			lost[r] = true
		}
	}
	return lost, nil
}

// count returns the number of IDs that have a committed row.
func (t *table) count(ctx context.Context, conn *sql.Conn, ids []string) (int, error) {
	tx, err := conn.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return 0, err
	}
	count, err := t.dialect.count(ctx, tx, t.name, ids)
	return count, cmp.Or(err, tx.Commit())
}

package sqltxn

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/hex"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/txn"
)

const maxReceipts = 1 << 18 // for each database

// receipt stands for a row that a committed transaction has inserted. The row must exist until its epoch expires.
type receipt struct {
	id    [16]byte
	table uint64
	epoch int64
}

func newReceipt(id txn.ID, table uint64, epoch int64) receipt {
	r := receipt{table: table, epoch: epoch}
	_, _ = hex.Decode(r.id[:], []byte(id)) // randomID has made it
	return r
}

func (r receipt) rowID() string { return hex.EncodeToString(r.id[:]) }

// mustExist reports whether the table with this header must have the row, or a prepared branch with it.
func (r receipt) mustExist(h header) bool { return r.table == h.identity && r.epoch > h.expired() }

// receipts has the newest receipts of one database. It is safe for concurrent use, and its zero value is ready to use.
//
// It keeps expired receipts too. Suppose that a replica lags by a minute, and is promoted. Its epoch is a minute old as well,
// so it must have the rows that the previous primary has already deleted.
type receipts struct {
	mu  sync.Mutex
	all []receipt // the oldest first
}

func (s *receipts) add(r receipt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) == maxReceipts {
		s.all = s.all[1:]
	}
	s.all = append(s.all, r)
}

// due returns the receipts whose rows must exist.
func (s *receipts) due(h header) (due []receipt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.all {
		if r.mustExist(h) {
			due = append(due, r)
		}
	}
	return due
}

// drop returns the number of receipts that it has removed.
func (s *receipts) drop(unwanted func(receipt) bool) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.all)
	s.all = slices.DeleteFunc(s.all, unwanted)
	return before - len(s.all)
}

// keepReceipts lets the audit check the rows of committed branches.
func keepReceipts(branches ...*session) {
	for _, s := range branches {
		if s.db.audited && s.hasRow {
			s.db.receipts.add(newReceipt(s.xid.id, s.xid.table, s.rowEpoch))
		}
	}
}

// keepAuditing audits a database once in each epoch, until Close. It repeats a failed audit sooner, because the first lost rows
// expire about two epochs after a failover.
func (c *Coordinator) keepAuditing(m *member) {
	for backoff.Sleep(c.lifetime, epochSeconds*time.Second) == nil {
		_ = persist(c.lifetime, func() error { // it fails only at Close
			err := c.audit(c.lifetime, m)
			c.report(c.lifetime, "the audit cannot read its rows", m, err)
			return err
		})
	}
}

// audit reports each row that a database has lost, once.
func (c *Coordinator) audit(ctx context.Context, m *member) error {
	var h header
	err := m.atPrimary(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
		h, err = m.table.refresh(ctx, conn)
		return err
	})
	if err != nil {
		return err
	}
	if count := m.receipts.drop(func(r receipt) bool { return r.table != h.identity }); count > 0 {
		c.failures.Add(1)
		c.log.Warn("sqltxn: the audit cannot check earlier commits", "database", m.name, "commits", count, "err", errOtherTable)
	}
	due := m.receipts.due(h)
	if len(due) == maxReceipts {
		c.report(ctx, "the audit is incomplete", m, m.wrap(fmt.Errorf("it checks only the last %d commits", maxReceipts)))
	}
	for batch := range slices.Chunk(due, cleanupBatch) {
		var lost map[receipt]bool
		err := m.atPrimary(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
			lost, err = m.table.lost(ctx, conn, batch)
			return err
		})
		if err != nil {
			return err
		}
		c.reportLost(m, lost)
	}
	return nil
}

func (c *Coordinator) reportLost(m *member, lost map[receipt]bool) {
	if len(lost) == 0 {
		return
	}
	for r := range lost {
		c.log.Error("sqltxn: a database has lost its part of a committed transaction", "database", m.name, "id", r.rowID())
	}
	c.lost.Add(uint64(len(lost)))
	m.receipts.drop(func(r receipt) bool { return lost[r] })
}

// lost returns the receipts whose rows are gone, although the cleanup cannot have deleted them.
func (t *table) lost(ctx context.Context, conn *sql.Conn, batch []receipt) (map[receipt]bool, error) {
	var ids []string
	for _, r := range batch {
		ids = append(ids, r.rowID())
	}
	if count, err := t.count(ctx, conn, ids); err != nil || count == len(ids) {
		return nil, err
	}
	// A row passes from a prepared branch to the table, and is deleted only after the header has advanced. Reads in this
	// order cannot miss it at each place. An uncommitted row belongs to a branch that MariaDB hides.
	branches, err := t.dialect.prepared(ctx, conn)
	if err != nil {
		return nil, err
	}
	rows, err := t.readAt(ctx, conn, sql.LevelReadUncommitted, idIn(ids), len(ids))
	if err != nil {
		return nil, err
	}
	h, err := t.refresh(ctx, conn)
	if err != nil {
		return nil, err
	}
	present := map[string]bool{}
	for _, x := range branches {
		present[string(x.id)] = true
	}
	for _, r := range rows {
		present[r.id] = true
	}
	lost := map[receipt]bool{}
	for _, r := range batch {
		if r.mustExist(h) && !present[r.rowID()] {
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

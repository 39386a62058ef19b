package sqltxn

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

const (
	epochSeconds = 5
	cleanupBatch = 2000 // rows for one DELETE
)

// keepClean cleans a table once in each epoch, until Close.
func (c *Coordinator) keepClean(m *member) {
	for backoff.Sleep(c.lifetime, epochSeconds*time.Second) == nil {
		for last := c.clean(c.lifetime, m, ""); last != ""; {
			last = c.clean(c.lifetime, m, last)
		}
	}
}

// clean reads one batch of old commits after an ID, and deletes those that have no branch left. It returns the last ID, or ""
// if there is nothing more to read.
//
// The epochs play no part in atomicity. They tell a Run with a lost response whether its missing row can have been deleted.
func (c *Coordinator) clean(ctx context.Context, m *member, after string) (last string) {
	const problem = "old decisions cannot be deleted"
	if after == "" {
		c.report(ctx, problem, m, m.atPrimary(ctx, m.table.advance))
	}
	var old []row
	err := m.atPrimary(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
		old, err = m.table.oldCommits(ctx, conn, after)
		return err
	})
	if err != nil || len(old) == 0 {
		c.report(ctx, problem, m, err)
		return ""
	}
	done, skipped := c.finished(ctx, old)
	if len(done) > 0 {
		err = m.atPrimary(ctx, func(ctx context.Context, conn *sql.Conn) error { return m.table.delete(ctx, conn, done) })
	}
	c.report(ctx, problem, m, errors.Join(skipped, err))
	return old[len(old)-1].id
}

// advance starts the next epoch if the current epoch is over. An idle table gets no write.
func (t *table) advance(ctx context.Context, conn *sql.Conn) error {
	if commits, err := t.read(ctx, conn, ofTransaction, 1); err != nil || len(commits) == 0 {
		return err
	}
	const statement = "UPDATE %s SET epoch = epoch + 1, epoch_began = %s WHERE id = '%s' AND abs(%[2]s - epoch_began) >= %[4]d"
	return t.write(ctx, conn, fmt.Sprintf(statement, t.name, t.dialect.unixSeconds(), headerID, epochSeconds))
}

// expired returns the newest epoch whose rows the cleanup may delete.
func (h header) expired() int64 { return h.epoch - keptEpochs }

func (t *table) oldCommits(ctx context.Context, conn *sql.Conn, after string) ([]row, error) {
	h, err := t.refresh(ctx, conn)
	if err != nil {
		return nil, err
	}
	condition := fmt.Sprintf("id > '%s' AND epoch <= %d AND %s ORDER BY id", after, h.expired(), ofTransaction)
	old, err := t.read(ctx, conn, condition, cleanupBatch)
	if err != nil || len(old) == 0 {
		return nil, err
	}
	for _, r := range old {
		if !randomIDs.MatchString(r.id) {
			return nil, fmt.Errorf("table %s has the row %q, which no Coordinator wrote: delete it", t.name, r.id)
		}
	}
	// Suppose that a crash undoes the epoch, and the rows are deleted afterwards. Their Run would take a missing row for an abort.
	return old, t.sync(ctx, conn)
}

// finished returns the IDs of the commits for which each database reports no branch. It skips a commit if one of its databases
// fails, or is known only to other instances.
//
// The lists must follow the read of the commits. Suppose that a list is older: it can miss a branch that was not yet prepared.
// The row would then be deleted, and the recovery would roll that branch back.
func (c *Coordinator) finished(ctx context.Context, commits []row) (ids []string, err error) {
	listed := map[string]bool{} // by table identity
	var all []string
	for _, r := range commits {
		all = append(all, r.id)
		for identity := range strings.FieldsSeq(r.detail) {
			listed[identity] = false
		}
	}
	prepared := map[string]bool{}
	for _, m := range c.members {
		identity := m.table.identity()
		_, needed := listed[identityName(identity)]
		if down := time.Since(m.listed.load().at) > responseTimeout; !needed || down {
			continue
		}
		branches, hidden, failure := m.listDurably(ctx, identity, all)
		err = errors.Join(err, failure)
		listed[identityName(identity)] = failure == nil
		for _, x := range branches {
			prepared[string(x.id)] = true
		}
		for _, id := range hidden {
			prepared[id] = true
			err = errors.Join(err, m.wrap(fmt.Errorf("%s holds its locks, but XA RECOVER omits it: restart the server", id)))
		}
	}
	unlisted := func(identity string) bool { return !listed[identity] }
	for _, r := range commits {
		if !prepared[r.id] && !slices.ContainsFunc(strings.Fields(r.detail), unlisted) {
			ids = append(ids, r.id)
		}
	}
	return ids, err
}

// listDurably returns a list to which no crash or synchronous failover can add an ended branch.
func (d *database) listDurably(ctx context.Context, identity uint64, ids []string) (branches []xid, hidden []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*responseTimeout) // a silent database must not hold up the commits of the others
	defer cancel()
	err = d.atPrimary(ctx, func(ctx context.Context, conn *sql.Conn) error {
		if err := d.verify(ctx, conn, identity); err != nil {
			return err
		}
		if branches, err = d.dialect.prepared(ctx, conn); err != nil {
			return err
		}
		if hidden, err = d.table.hiddenBranches(ctx, conn, ids, branches); err != nil {
			return err
		}
		return d.table.sync(ctx, conn)
	})
	return branches, hidden, err
}

// hiddenBranches returns the IDs that have an uncommitted marker, but no listed branch.
//
// Suppose that a branch's connection closes while another connection commits the branch. MariaDB 10.11 can then report success,
// and drop the branch from its list without a commit. The branch returns at the next server start, and still needs its decision.
func (t *table) hiddenBranches(ctx context.Context, conn *sql.Conn, ids []string, listed []xid) (hidden []string, err error) {
	if !t.dialect.hidesBranches() {
		return nil, nil
	}
	known := map[string]bool{}
	for _, x := range listed {
		known[string(x.id)] = true
	}
	markers, err := t.read(ctx, conn, idIn(ids), len(ids))
	if err != nil {
		return nil, err
	}
	for _, r := range markers {
		known[r.id] = true
	}
	markers, err = t.readAt(ctx, conn, sql.LevelReadUncommitted, idIn(ids), len(ids))
	for _, r := range markers {
		if !known[r.id] {
			hidden = append(hidden, r.id)
		}
	}
	return hidden, err
}

package sqltxn

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	epochSeconds = 5
	cleanupBatch = 2000 // rows for one DELETE
)

// clean deletes the old commits of a table that have no branch left.
//
// The epochs play no part in atomicity. They tell a Run with a lost response whether its missing row can have been deleted.
func (c *Coordinator) clean(ctx context.Context, m *member) error {
	err := m.atPrimary(ctx, m.table.advance)
	var skipped error
	for after := ""; err == nil; {
		var old []row
		err = m.atPrimary(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
			old, err = m.table.oldCommits(ctx, conn, after)
			return err
		})
		if err != nil || len(old) == 0 {
			break
		}
		done, failure := c.finished(ctx, old)
		skipped = cmp.Or(skipped, failure)
		if len(done) > 0 {
			err = m.atPrimary(ctx, func(ctx context.Context, conn *sql.Conn) error { return m.table.delete(ctx, conn, done) })
		}
		after = old[len(old)-1].id
	}
	return errors.Join(err, skipped)
}

// advance starts the next epoch if the current epoch is over. An idle table gets no write.
func (t *table) advance(ctx context.Context, conn *sql.Conn) error {
	if commits, err := t.read(ctx, conn, "id <> '"+headerID+"' LIMIT 1"); err != nil || len(commits) == 0 {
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
	const condition = "id > '%s' AND id <> '%s' AND epoch <= %d ORDER BY id LIMIT %d"
	old, err := t.read(ctx, conn, fmt.Sprintf(condition, after, headerID, h.expired(), cleanupBatch))
	for _, r := range old {
		if !randomIDs.MatchString(r.id) {
			return nil, fmt.Errorf("table %s has the row %q, which no Coordinator wrote: delete it", t.name, r.id)
		}
	}
	return old, err
}

// finished returns the IDs of the commits for which each database reports no branch. It skips a commit if one of its databases
// fails, or is known only to other instances.
//
// The lists must follow the read of the commits. Suppose that a list is older: it can miss a branch that was not yet prepared.
// The row would then be deleted, and the recovery would roll that branch back.
func (c *Coordinator) finished(ctx context.Context, commits []row) (ids []string, err error) {
	listed := map[string]bool{} // by table identity
	for _, r := range commits {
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
		branches, failure := m.listDurably(ctx, identity)
		err = errors.Join(err, failure)
		listed[identityName(identity)] = failure == nil
		for _, x := range branches {
			prepared[string(x.id)] = true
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
func (d *database) listDurably(ctx context.Context, identity uint64) (branches []xid, err error) {
	err = d.atPrimary(ctx, func(ctx context.Context, conn *sql.Conn) error {
		if err := d.verify(ctx, conn, identity); err != nil {
			return err
		}
		if branches, err = d.dialect.prepared(ctx, conn); err != nil {
			return err
		}
		return d.table.sync(ctx, conn)
	})
	return branches, err
}

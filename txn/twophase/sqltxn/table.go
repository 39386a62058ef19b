package sqltxn

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// Schema creates the decision table on PostgreSQL, MySQL and MariaDB. Add it to the migrations of each database, and pass
// the table's name as Config.Table. The service's role needs SELECT, INSERT, UPDATE and DELETE on the table.
//
// The Coordinators delete old rows. A missing row means an abort, so do not delete single rows, or restore the table without its database.
const Schema = `CREATE TABLE IF NOT EXISTS coterie_decisions (
	id          VARCHAR(32) PRIMARY KEY,
	epoch       BIGINT NOT NULL,
	detail      TEXT NOT NULL,
	epoch_began BIGINT NOT NULL DEFAULT 0,
	syncs       BIGINT NOT NULL DEFAULT 0
) /*! ENGINE = InnoDB */`

var tableName = regexp.MustCompile(`^([A-Za-z_]\w{0,62}\.)?[A-Za-z_]\w{0,62}$`)

const (
	headerID    = "header"
	tableFormat = 1
	anyTable    = 0 // an identity that matches each table
	keptEpochs  = 4 // the cleanup spares the rows of so many epochs
)

// row is one of four kinds:
//   - The header has the current epoch. Its detail is the format and a random number. Only it uses epoch_began and syncs.
//   - A label has the table's identity in its id. It never changes, so a transaction can test for it without a conflict.
//   - A commit has a transaction's ID, and the epoch that its instance had last read. Its detail lists the tables of the prepared branches.
//   - A marker is a commit without a detail, inside a prepared branch. See hiddenBranches and receipt.
type row struct {
	id     string
	epoch  int64
	detail string
}

// ofTransaction selects the commits and markers.
const ofTransaction = "id <> 'header' AND id NOT LIKE 'table%'"

func label(identity uint64) row { return row{id: "table" + identityName(identity)} }

// The values need no quoting, and a line with several statements takes no placeholders.
func insertRows(table string, rows ...row) string {
	var values []string
	for _, r := range rows {
		values = append(values, fmt.Sprintf("('%s', %d, '%s')", r.id, r.epoch, r.detail))
	}
	return "INSERT INTO " + table + " (id, epoch, detail) VALUES " + strings.Join(values, ", ")
}

type header struct {
	identity uint64 // 0 only before the first refresh
	epoch    int64
}

// table is the decision table of one database. It is safe for concurrent use.
type table struct {
	dialect  dialect
	name     string // has the schema, because the work may change the search path
	database string
	last     atomic.Pointer[header] // from the last refresh
}

func openTable(ctx context.Context, conn *sql.Conn, d dialect, name string) (_ *table, err error) {
	t := &table{dialect: d}
	t.last.Store(&header{})
	err = d.autocommit(ctx, conn, func() error {
		t.name, t.database, err = d.locate(ctx, conn, name)
		return err
	})
	if errors.Is(err, sql.ErrNoRows) {
		err = errors.New("it does not exist, is hidden from this role, or is not crash-safe")
	}
	if err == nil {
		err = t.check(ctx, conn)
	}
	if err != nil {
		const advice = "if the table or a privilege is missing, run this DDL, and grant SELECT, INSERT, UPDATE and DELETE"
		return nil, fmt.Errorf("table %s: %w; %s:\n%s", name, err, advice, strings.Replace(Schema, "coterie_decisions", name, 1))
	}
	return t, nil
}

// check tries each kind of statement, so that a missing privilege does not show only after a crash.
func (t *table) check(ctx context.Context, conn *sql.Conn) error {
	if err := t.create(ctx, conn); err != nil {
		return err
	}
	if _, err := t.refresh(ctx, conn); err != nil {
		return err
	}
	return cmp.Or(t.sync(ctx, conn), t.delete(ctx, conn, []string{string(randomID())}))
}

func (t *table) identity() uint64 { return t.last.Load().identity }

// create inserts the header, unless the table has one.
func (t *table) create(ctx context.Context, conn *sql.Conn) error {
	return t.write(ctx, conn, t.insertMissing(row{id: headerID, detail: fmt.Sprintf("%d %016x", tableFormat, rand.Uint64())}))
}

func (t *table) insertMissing(rows ...row) string {
	return t.dialect.ignoreDuplicate(insertRows(t.name, rows...))
}

// refresh reads the header, and adds a missing label.
// An emptied table gets a new identity, so that its lost commits do not pass for aborts.
func (t *table) refresh(ctx context.Context, conn *sql.Conn) (header, error) {
	wanted := []string{headerID, label(t.identity()).id}
	rows, err := t.read(ctx, conn, idIn(wanted)+" ORDER BY id", len(wanted))
	if err != nil {
		return header{}, err
	}
	if len(rows) == 0 || rows[0].id != headerID {
		return header{}, cmp.Or(t.create(ctx, conn), fmt.Errorf("table %s had lost its header, and now has a new identity", t.name))
	}
	var format byte
	if _, err := fmt.Sscan(rows[0].detail, &format); err != nil || format != tableFormat {
		return header{}, &coterie.FormatError{What: "sqltxn table", Got: format, Max: tableFormat}
	}
	// Suppose that staging is a copy of production, and both share a MySQL server. Staging lists the branches of production,
	// and lacks their commits. So the identity also depends on the names.
	h := header{xxhash.Sum64String(rows[0].detail+" "+t.database+" "+t.name) | 1, rows[0].epoch}
	if !slices.Contains(rows, label(h.identity)) {
		if err := t.write(ctx, conn, t.insertMissing(label(h.identity))); err != nil {
			return header{}, err
		}
	}
	t.last.Store(&h)
	return h, nil
}

// read returns up to limit committed rows. Neither the pool's default level nor MySQL's sql_select_limit affects it.
func (t *table) read(ctx context.Context, conn *sql.Conn, condition string, limit int) ([]row, error) {
	return t.readAt(ctx, conn, sql.LevelReadCommitted, condition, limit)
}

func (t *table) readAt(ctx context.Context, conn *sql.Conn, level sql.IsolationLevel, condition string, limit int) (found []row, err error) {
	tx, err := conn.BeginTx(ctx, &sql.TxOptions{Isolation: level})
	if err != nil {
		return nil, err
	}
	query := fmt.Sprintf("SELECT id, epoch, detail FROM %s WHERE %s LIMIT %d", t.name, condition, limit)
	err = eachRow(ctx, tx, query, func(rows *sql.Rows) error {
		var r row
		err := rows.Scan(&r.id, &r.epoch, &r.detail)
		found = append(found, r)
		return err
	})
	return found, cmp.Or(err, tx.Commit())
}

func (t *table) write(ctx context.Context, conn *sql.Conn, statement string) error {
	return t.dialect.autocommit(ctx, conn, func() error { return executeAlone(ctx, conn, t.dialect.alone(statement)...) })
}

// executeAlone leaves no failed transaction on the connection.
func executeAlone(ctx context.Context, conn *sql.Conn, statements ...string) error {
	if err := execute(ctx, conn, statements...); err != nil {
		restore(ctx, conn, "ROLLBACK")
		return err
	}
	return ctx.Err() // PostgreSQL reports success if a cancellation ends its wait for a standby
}

// sync makes durable all commits that conn has seen, by a write that follows them in the server's log.
func (t *table) sync(ctx context.Context, conn *sql.Conn) error {
	return t.write(ctx, conn, "UPDATE "+t.name+" SET syncs = syncs + 1 WHERE id = '"+headerID+"'")
}

func (t *table) delete(ctx context.Context, conn *sql.Conn, ids []string) error {
	return t.write(ctx, conn, t.dialect.deleteRows(t.name, ids))
}

func idIn(ids []string) string { return "id IN ('" + strings.Join(ids, "', '") + "')" }

var errOtherTable = errors.New("the decision table was emptied, or the address leads to another database")

// verify returns an error if the header belongs to another table.
func (h header) verify(identity uint64) error {
	if identity == anyTable || identity == h.identity {
		return nil
	}
	return fmt.Errorf("%w: its identity is %016x instead of %016x", errOtherTable, h.identity, identity)
}

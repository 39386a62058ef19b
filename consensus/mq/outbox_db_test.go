package mq

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// emptyDatabase is a driver without isolation levels. Its outbox is empty. The tests on real servers are in internal/checks/databases.
type emptyDatabase struct {
	hasVersion           bool
	probes, transactions int
}

func (d *emptyDatabase) Connect(context.Context) (driver.Conn, error) { return d, nil }
func (d *emptyDatabase) Driver() driver.Driver                        { return nil }
func (d *emptyDatabase) Prepare(string) (driver.Stmt, error)          { return nil, errors.ErrUnsupported }
func (d *emptyDatabase) Close() error                                 { return nil }
func (d *emptyDatabase) Commit() error                                { return nil }
func (d *emptyDatabase) Rollback() error                              { return nil }

func (d *emptyDatabase) Begin() (driver.Tx, error) {
	d.transactions++
	return d, nil
}

func (d *emptyDatabase) ExecContext(context.Context, string, []driver.NamedValue) (driver.Result, error) {
	return driver.RowsAffected(0), nil
}

func (d *emptyDatabase) QueryContext(_ context.Context, query string, _ []driver.NamedValue) (driver.Rows, error) {
	if strings.Contains(query, "version()") {
		d.probes++
		if !d.hasVersion {
			return nil, errors.New("no such function: version")
		}
	}
	return &zeroRow{done: strings.Contains(query, "FROM outbox ")}, nil
}

// zeroRow is one row with the value 0.
type zeroRow struct{ done bool }

func (r *zeroRow) Columns() []string { return []string{"value"} }
func (r *zeroRow) Close() error      { return nil }

func (r *zeroRow) Next(row []driver.Value) error {
	if r.done {
		return io.EOF
	}
	r.done = true
	row[0] = int64(0)
	return nil
}

// ignoringLevels accepts each isolation level, as github.com/mattn/go-sqlite3 does.
type ignoringLevels struct{ *emptyDatabase }

func (d ignoringLevels) Connect(context.Context) (driver.Conn, error) { return d, nil }

func (d ignoringLevels) BeginTx(context.Context, driver.TxOptions) (driver.Tx, error) {
	return d.Begin()
}

func TestSQLOutboxWithoutIsolationLevelsPollsWithoutTransactions(t *testing.T) {
	plain, sqlite := &emptyDatabase{hasVersion: true}, &emptyDatabase{}
	for database, connector := range map[*emptyDatabase]driver.Connector{plain: plain, sqlite: ignoringLevels{sqlite}} {
		pool := sql.OpenDB(connector)
		r := newRelay(nil, "p", SQLOutbox{DB: pool, Table: "outbox"})
		for range 3 {
			messages, err := r.pending(t.Context())
			require.NoError(t, err)
			require.Empty(t, messages)
		}
		require.Equal(t, 1, database.probes)
		require.NoError(t, r.outbox.Remove(t.Context(), 1))
		require.Zero(t, database.transactions)
		require.NoError(t, pool.Close())
	}
}

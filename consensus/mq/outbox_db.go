package mq

import (
	"context"
	"database/sql"
	"strings"
)

// outboxDB runs the statements of a SQLOutbox at READ COMMITTED, if the database has that level.
//
// Suppose that the default is SERIALIZABLE. If two relays change one row, the second gets an error instead of skipping the row.
// Even a read can fail, or abort a transaction of the application.
type outboxDB struct {
	pool  *sql.DB
	level sql.IsolationLevel
}

// querier is a *sql.DB or a *sql.Tx.
type querier interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// newOutboxDB keeps the default level after any error. If the cause is an outage, the next statement reports it.
func newOutboxDB(ctx context.Context, pool *sql.DB) outboxDB {
	if !suitsReadCommitted(ctx, pool) {
		return outboxDB{pool: pool}
	}
	db := outboxDB{pool: pool, level: sql.LevelReadCommitted}
	tx, err := db.begin(ctx)
	if err != nil {
		return outboxDB{pool: pool}
	}
	_ = tx.Rollback() // the transaction is empty
	return db
}

// suitsReadCommitted reports false for SQLite. Some of its drivers ignore the level, and their BEGIN may take the write lock.
func suitsReadCommitted(ctx context.Context, pool *sql.DB) bool {
	var version, format string
	if pool.QueryRowContext(ctx, "SELECT version()").Scan(&version) != nil {
		return false
	}
	if strings.HasPrefix(version, "PostgreSQL") {
		return true
	}
	// MySQL rejects writes at that level if it logs statements. Other servers lack the variable.
	return pool.QueryRowContext(ctx, "SELECT @@binlog_format").Scan(&format) == nil && format != "STATEMENT"
}

func (db outboxDB) begin(ctx context.Context) (*sql.Tx, error) {
	return db.pool.BeginTx(ctx, &sql.TxOptions{Isolation: db.level})
}

// run executes statements in one transaction at READ COMMITTED. Without that level, each statement commits by itself.
func (db outboxDB) run(ctx context.Context, statements func(querier) error) error {
	if db.level == sql.LevelDefault {
		return statements(db.pool)
	}
	tx, err := db.begin(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // without effect after Commit
	if err := statements(tx); err != nil {
		return err
	}
	return tx.Commit()
}

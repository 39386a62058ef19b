package sqltxn

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/coterie-go/coterie/internal/sqlconn"
)

// dialect has the statements of one kind of server. No decision rests on an error code, because each driver has its own type for
// it. After an error, the list of prepared transactions or the decision table gives the result.
type dialect interface {
	branchDialect
	tableDialect
	// hazard names a version or a setting with which a server crash can undo a commit. It returns "" if there is none.
	hazard(ctx context.Context, conn *sql.Conn) (string, error)
	// failoverHazard names a setting with which synchronous replication omits prepared branches. It returns "" if it finds none.
	failoverHazard(ctx context.Context, conn *sql.Conn) string
	// standby reports whether the server is a replica.
	standby(ctx context.Context, conn *sql.Conn) (bool, error)
	// autocommit runs f while each statement of conn commits by itself.
	autocommit(ctx context.Context, conn *sql.Conn, f func() error) error
}

// branchDialect has the statements of two-phase commit.
type branchDialect interface {
	begin(x xid, level sql.IsolationLevel) []string
	prepare(x xid) []string
	rollback(x xid) []string // before prepare
	finish(ctx context.Context, conn *sql.Conn, x xid, commit bool) error
	prepared(ctx context.Context, conn *sql.Conn) ([]xid, error)
}

// tableDialect has the statements on the decision table that differ between the servers.
type tableDialect interface {
	// locate returns the quoted name of a table with its schema, and the name of its database. The error is sql.ErrNoRows
	// unless the table exists and survives a crash.
	locate(ctx context.Context, conn *sql.Conn, table string) (qualified, database string, err error)
	// afterWork runs a statement inside a branch whose work is over.
	afterWork(statement string) string
	// hasWritten reports whether a branch whose work is over may have changed data, and can insert a row.
	hasWritten(ctx context.Context, conn *sql.Conn) (bool, error)
	// prepareWith runs a last statement in a branch, and prepares it. It follows hasWritten.
	prepareWith(x xid, statement string) []string
	// commitOnePhase durably commits a branch that is not prepared. It follows afterWork.
	commitOnePhase(x xid) []string
	// alone runs a statement as a durable transaction at the level READ COMMITTED. No lock outlasts a round trip.
	alone(statement string) []string
	// probe fails at once while a transaction has inserted one of the rows and has not ended. It changes nothing.
	probe(table string, ids ...string) string
	// hidesBranches reports whether a prepared branch can be missing from the server's list.
	hidesBranches() bool
	count(ctx context.Context, tx *sql.Tx, table string, ids []string) (int, error)
	ignoreDuplicate(insert string) string
	deleteRows(table string, ids []string) string
	unixSeconds() string
}

var errStandby = errors.New("the server is a standby or is read-only, so its list of prepared transactions proves nothing")

// dialectOf returns an error for a server that cannot keep a prepared transaction.
func dialectOf(ctx context.Context, conn *sql.Conn) (dialect, error) {
	version, err := selectValue(ctx, conn, "SELECT version()")
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(version, "PostgreSQL") {
		return newPostgres(ctx, conn)
	}
	return newMySQL(ctx, conn, version)
}

// execute stops at the first error.
func execute(ctx context.Context, conn *sql.Conn, statements ...string) error {
	for _, statement := range statements {
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// restore undoes a change of the connection, also if ctx is done. It discards the connection if that fails. A discard alone
// would not do, because pgxpool takes a healthy connection back with its settings.
func restore(ctx context.Context, conn *sql.Conn, statement string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), responseTimeout)
	defer cancel()
	if execute(ctx, conn, statement) != nil {
		sqlconn.Discard(conn)
	}
}

func rowsAffected(result sql.Result, err error) (int64, error) {
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

func selectValue(ctx context.Context, conn *sql.Conn, query string) (value string, err error) {
	err = conn.QueryRowContext(ctx, query).Scan(&value)
	return value, err
}

// queryer is a *sql.Conn or a *sql.Tx.
type queryer interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

func eachRow(ctx context.Context, q queryer, query string, scan func(*sql.Rows) error) error {
	rows, err := q.QueryContext(ctx, query)
	if err != nil {
		return fmt.Errorf("%s: %w", query, err)
	}
	defer func() { _ = rows.Close() }()
	for rows.Next() {
		if err := scan(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

func selectXIDs(ctx context.Context, conn *sql.Conn, query string, scan func(*sql.Rows) (global, branch string, err error)) ([]xid, error) {
	var all []xid
	err := eachRow(ctx, conn, query, func(rows *sql.Rows) error {
		global, branch, err := scan(rows)
		if x, ok := parseXID(global, branch); ok {
			all = append(all, x)
		}
		return err
	})
	return all, err
}

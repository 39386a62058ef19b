package sqllock

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/coterie-go/coterie/lock"
)

// claim is one attempt to hold a lock.
type claim struct {
	name   string
	holder int64 // random, so that a late statement cannot renew or release another claim
	ttl    time.Duration
}

// table has the statements of one kind of server.
//
// Each statement of grant, renew and release commits by itself. Suppose that a process were paused before a separate
// COMMIT. Its row lock would then block all successors, whatever the TTL.
//
// A token is the previous token plus one, or the server's time in microseconds if that is higher. Suppose that tokens
// only counted, and a row were deleted or lost in a failover. Then a stale holder's token would be granted again.
type table interface {
	// grant returns lock.ErrBusy if the lock is held, or if a checked transaction is open.
	grant(ctx context.Context, conn *sql.Conn, c claim) (token int64, err error)
	renew(ctx context.Context, conn *sql.Conn, c claim) (held bool, err error)
	release(ctx context.Context, conn *sql.Conn, c claim) (held bool, err error)
	check(ctx context.Context, tx Tx, name string, token int64) (newest bool, err error)
	// blocked reports whether a transaction locks the row that checks lock, although the lease expired over a second ago.
	// It may lock a free row for a moment. The second keeps it away from the rivals for a lease that has just expired.
	blocked(ctx context.Context, conn *sql.Conn, c claim) (bool, error)
}

// distance holds the estimated times of two steps at a database.
type distance struct{ connect, grant time.Duration }

// The round trips of these steps. A grant takes so many for a new name, on a new connection.
const (
	connectTrips       = 4 // TCP, TLS and the login
	postgresGrantTrips = 4
	mysqlGrantTrips    = 8
)

func openTable(ctx context.Context, cfg Config) (t table, d distance, err error) {
	conn, err := cfg.DB.Conn(ctx)
	if err != nil {
		return nil, d, err
	}
	defer func() { _ = conn.Close() }()
	var version string
	if err := conn.QueryRowContext(ctx, "SELECT version()").Scan(&version); err != nil {
		return nil, d, fmt.Errorf("read the server's version: %w", err)
	}
	roundTrip := min(timeRoundTrip(ctx, conn), timeRoundTrip(ctx, conn)) // the process may be busy with its start
	if strings.HasPrefix(version, "PostgreSQL") {
		t, err = openPostgres(ctx, conn, cfg.Table)
		return t, distance{connect: connectTrips * roundTrip, grant: postgresGrantTrips * roundTrip}, err
	}
	t, err = openMySQL(ctx, conn, cfg)
	return t, distance{connect: connectTrips * roundTrip, grant: mysqlGrantTrips * roundTrip}, err
}

func timeRoundTrip(ctx context.Context, conn *sql.Conn) time.Duration {
	began := time.Now()
	_, _ = conn.ExecContext(ctx, "SELECT 1") // the next statement reports a broken connection
	return time.Since(began)
}

// requireTable adds the DDL to any error, because each driver has its own type for error codes.
func requireTable(ctx context.Context, conn *sql.Conn, name, schema string) error {
	if _, err := conn.ExecContext(ctx, "SELECT name, token, holder, expires FROM "+name+" WHERE 1 = 0"); err != nil {
		return fmt.Errorf("%w; if the table is missing, create it:\n%s", err, strings.Replace(schema, defaultTable, name, 1))
	}
	return nil
}

// matched reports whether a statement has found a row.
func matched(result sql.Result, err error) (bool, error) {
	if err != nil {
		return false, err
	}
	rows, err := result.RowsAffected()
	return rows > 0, err
}

// scanToken returns lock.ErrBusy if there is no row.
func scanToken(row *sql.Row) (token int64, err error) {
	err = row.Scan(&token)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, lock.ErrBusy
	}
	return token, err
}

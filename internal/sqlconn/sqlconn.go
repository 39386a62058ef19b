// Package sqlconn has the duties that the packages on PostgreSQL, MySQL and MariaDB share. Its tests on real servers are in
// examples/databases.
package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
)

// Discard closes a connection that is broken or inside a transaction, instead of returning it to the pool.
func Discard(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return driver.ErrBadConn }) // Raw returns that same error
}

// Evict closes a connection that may be healthy, such as a connection to a standby. A pgxpool below database/sql takes a
// discarded connection back, unless it is inside a transaction.
func Evict(ctx context.Context, conn *sql.Conn) {
	_, _ = conn.ExecContext(ctx, "BEGIN") // each pool drops a broken connection
	Discard(conn)
}

// IsOff reports whether a variable of MySQL or MariaDB is off. Its spelling depends on the version.
func IsOff(value string) bool { return value == "0" || value == "OFF" }

// MySQLHazard names a setting of MySQL or MariaDB with which a crash can undo a commit. It returns "" if there is none.
func MySQLHazard(ctx context.Context, conn *sql.Conn) (string, error) {
	const query = "SELECT @@innodb_flush_log_at_trx_commit, @@log_bin, @@sync_binlog"
	var flush, binlog, syncBinlog string
	switch err := conn.QueryRowContext(ctx, query).Scan(&flush, &binlog, &syncBinlog); {
	case err != nil:
		return "", fmt.Errorf("%s: %w", query, err)
	case flush == "0", flush == "2":
		return "innodb_flush_log_at_trx_commit is " + flush + ": set it to 1", nil
	case !IsOff(binlog) && syncBinlog != "1":
		return "sync_binlog is " + syncBinlog + ": set it to 1", nil
	}
	return "", nil
}

// Package sqlconn has the duties that the packages on PostgreSQL, MySQL and MariaDB share. Its tests on real servers are in
// internal/checks/databases.
package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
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

// Retry calls use until it reports that its connection was alive: at most once for each idle connection, and once for a new one.
//
// A server or a proxy may have closed all idle connections, and some drivers notice that only at the next statement.
// The methods of sql.DB then try another connection, but those of sql.Conn cannot.
func Retry(pool *sql.DB, use func() (dead bool)) {
	for idle := pool.Stats().Idle; use() && idle > 0; {
		idle--
	}
}

// RetryBadConn is Retry for a function that finds a dead connection by driver.ErrBadConn. It returns the last error.
func RetryBadConn(pool *sql.DB, use func() error) (err error) {
	Retry(pool, func() bool {
		err = use()
		return errors.Is(err, driver.ErrBadConn)
	})
	return err
}

// MySQLVariable returns the value of a variable of MySQL or MariaDB, or "" if the server has no such variable.
func MySQLVariable(ctx context.Context, conn *sql.Conn, name string) (value string, err error) {
	err = conn.QueryRowContext(ctx, "SHOW VARIABLES LIKE '"+name+"'").Scan(&name, &value)
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	return value, err
}

// MySQLName quotes the name of a table with its database, for MySQL and MariaDB. The table's name must have no backtick.
func MySQLName(database, table string) string {
	return "`" + strings.ReplaceAll(database, "`", "``") + "`.`" + table + "`"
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

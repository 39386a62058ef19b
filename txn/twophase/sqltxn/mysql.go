package sqltxn

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/coterie-go/coterie/internal/sqlconn"
)

// mysql is the dialect of MySQL and MariaDB.
type mysql struct{ version string }

func newMySQL(ctx context.Context, conn *sql.Conn, version string) (m mysql, err error) {
	if !keepsXA(version) {
		return m, fmt.Errorf("the server has the version %q: use PostgreSQL, MySQL from 8.0.30, or MariaDB from 10.5.2", version)
	}
	const legacy = "legacy_xa_rollback_at_disconnect"
	value, err := sqlconn.MySQLVariable(ctx, conn, legacy)
	if value == "ON" {
		return m, fmt.Errorf("%s is ON, so a disconnect would undo half of a commit: switch it off", legacy)
	}
	return mysql{version}, err
}

func (m mysql) isMariaDB() bool { return strings.Contains(m.version, "MariaDB") }

func isAtLeast(version string, least ...int) bool {
	number := make([]int, 3)
	_, err := fmt.Sscanf(version, "%d.%d.%d", &number[0], &number[1], &number[2])
	return err == nil && slices.Compare(number, least) >= 0
}

// keepsXA reports whether a prepared transaction outlives its connection.
func keepsXA(version string) bool {
	if strings.Contains(version, "MariaDB") {
		return isAtLeast(version, 10, 5, 2)
	}
	return isAtLeast(version, 5, 7, 7)
}

func (m mysql) hazard(ctx context.Context, conn *sql.Conn) (string, error) {
	if !isAtLeast(m.version, 8, 0, 30) {
		return "MySQL " + m.version + " has bug 98709: upgrade to 8.0.30 or later", nil
	}
	return sqlconn.MySQLHazard(ctx, conn)
}

// MySQL waits for its replica at XA PREPARE in both modes.
func (m mysql) failoverHazard(ctx context.Context, conn *sql.Conn) string {
	if !m.isMariaDB() {
		return ""
	}
	// An error only costs the warning.
	enabled, _ := sqlconn.MySQLVariable(ctx, conn, "rpl_semi_sync_master_enabled")
	waitPoint, _ := sqlconn.MySQLVariable(ctx, conn, "rpl_semi_sync_master_wait_point")
	if enabled != "ON" || waitPoint != "AFTER_COMMIT" {
		return ""
	}
	return "rpl_semi_sync_master_wait_point is AFTER_COMMIT, so XA PREPARE does not wait for a replica: set it to AFTER_SYNC"
}

func (mysql) standby(ctx context.Context, conn *sql.Conn) (bool, error) {
	value, err := selectValue(ctx, conn, "SELECT @@read_only")
	return !sqlconn.IsOff(value), err
}

// Without autocommit, MariaDB responds with XAER_OUTSIDE to the end of another connection's branch.
func (mysql) autocommit(ctx context.Context, conn *sql.Conn, f func() error) error {
	value, err := selectValue(ctx, conn, "SELECT @@autocommit")
	if sqlconn.IsOff(value) {
		defer restore(ctx, conn, "SET autocommit = 0")
		err = execute(ctx, conn, "SET autocommit = 1")
	}
	if err != nil {
		return err
	}
	return f()
}

func (mysql) quote(x xid) string { return "'" + x.global() + "','" + x.branch() + "'" }

// The deciding branch uses XA too. After a deadlock or DDL, a plain transaction would commit the remaining work by itself.
func (m mysql) begin(x xid, level sql.IsolationLevel) []string {
	if level == sql.LevelDefault {
		return []string{"XA START " + m.quote(x)}
	}
	return []string{"SET TRANSACTION ISOLATION LEVEL " + level.String(), "XA START " + m.quote(x)}
}

func (mysql) afterWork(statement string) string { return statement }

// The server tells an ordinary role nothing about its writes. The work cannot make its own transaction read-only.
func (mysql) hasWritten(context.Context, *sql.Conn) (bool, error) { return true, nil }

func (m mysql) prepare(x xid) []string {
	return []string{"XA END " + m.quote(x), "XA PREPARE " + m.quote(x)}
}

func (m mysql) prepareWith(x xid, statement string) []string {
	return append([]string{statement}, m.prepare(x)...)
}

func (m mysql) commitOnePhase(x xid) []string {
	return []string{"XA END " + m.quote(x), "XA COMMIT " + m.quote(x) + " ONE PHASE"}
}

func (m mysql) rollback(x xid) []string {
	return []string{"XA END " + m.quote(x), "XA ROLLBACK " + m.quote(x)}
}

func (m mysql) finish(ctx context.Context, conn *sql.Conn, x xid, commit bool) error {
	if commit {
		return execute(ctx, conn, "XA COMMIT "+m.quote(x))
	}
	return execute(ctx, conn, "XA ROLLBACK "+m.quote(x))
}

// The list covers the whole server. It also has a transaction that still belongs to a connection, although XA COMMIT from
// elsewhere calls that transaction unknown.
func (mysql) prepared(ctx context.Context, conn *sql.Conn) ([]xid, error) {
	return selectXIDs(ctx, conn, "XA RECOVER", func(rows *sql.Rows) (global, branch string, err error) {
		var format, globalBytes, branchBytes int64
		var data string
		err = rows.Scan(&format, &globalBytes, &branchBytes, &data)
		cut := min(max(globalBytes, 0), int64(len(data)))
		return data[:cut], data[cut:], err
	})
}

func (mysql) locate(ctx context.Context, conn *sql.Conn, table string) (qualified, database string, err error) {
	schema := "DATABASE()"
	if before, after, found := strings.Cut(table, "."); found {
		schema, table = "'"+before+"'", after
	}
	const query = "SELECT table_schema FROM information_schema.tables WHERE table_schema = %s AND table_name = '%s' AND engine = 'InnoDB'"
	database, err = selectValue(ctx, conn, fmt.Sprintf(query, schema, table))
	return sqlconn.MySQLName(database, table), database, err
}

func (mysql) alone(statement string) []string {
	return []string{"SET TRANSACTION ISOLATION LEVEL READ COMMITTED", statement}
}

// In InnoDB a locking read meets an uncommitted row. An INSERT would wait for at least a second.
func (mysql) probe(table string, ids ...string) string {
	return "SELECT count(epoch) FROM " + table + " FORCE INDEX (PRIMARY) WHERE " + idIn(ids) + " FOR UPDATE NOWAIT"
}

func (m mysql) hidesBranches() bool { return m.isMariaDB() }

func (mysql) count(ctx context.Context, tx *sql.Tx, table string, ids []string) (count int, err error) {
	err = tx.QueryRowContext(ctx, "SELECT count(*) FROM "+table+" WHERE "+idIn(ids)).Scan(&count)
	return count, err
}

// ON DUPLICATE KEY UPDATE would lock the label exclusively.
func (mysql) ignoreDuplicate(insert string) string {
	return strings.Replace(insert, "INSERT", "INSERT IGNORE", 1)
}

// A table scan would wait for the uncommitted rows of a paused instance. With a list after IN, MariaDB scans despite FORCE INDEX.
// sql_safe_updates rejects the join, so comments switch it off: the first one for MariaDB, and the second one for MySQL.
func (mysql) deleteRows(table string, ids []string) string {
	const statement = "/*M! SET STATEMENT sql_safe_updates = 0 FOR */ DELETE /*+ SET_VAR(sql_safe_updates = 0) */ %[1]s " +
		"FROM (SELECT _ascii'%[2]s' AS wanted) list STRAIGHT_JOIN %[1]s FORCE INDEX (PRIMARY) ON id = wanted"
	return fmt.Sprintf(statement, table, strings.Join(ids, "' AS wanted UNION ALL SELECT _ascii'"))
}

func (mysql) unixSeconds() string { return "UNIX_TIMESTAMP()" }

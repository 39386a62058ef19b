package sqltxn

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// dialect has the statements of one kind of server. No decision rests on an error code, because each driver has its own type for
// it. After an error, the list of prepared transactions tells what has happened.
type dialect interface {
	begin(x xid, level sql.IsolationLevel) []string
	prepare(x xid) []string
	rollback(x xid) []string // before prepare
	finish(x xid, commit bool) string
	takeOver() string // lets a connection end the branches of other connections; may be empty
	prepared(ctx context.Context, conn *sql.Conn) ([]xid, error)
}

// dialectOf returns an error for a server that cannot keep a prepared transaction.
func dialectOf(ctx context.Context, conn *sql.Conn) (dialect, error) {
	var version, name, value string
	if err := conn.QueryRowContext(ctx, "SELECT version()").Scan(&version); err != nil {
		return nil, err
	}
	if strings.HasPrefix(version, "PostgreSQL") {
		err := conn.QueryRowContext(ctx, "SHOW max_prepared_transactions").Scan(&value)
		if err == nil && value == "0" {
			err = errors.New("max_prepared_transactions is 0: set it to max_connections, and restart the server")
		}
		return postgres{}, err
	}
	if !keepsXA(version) {
		return nil, fmt.Errorf("the server has the version %q: use PostgreSQL, MySQL from 5.7.7, or MariaDB from 10.5.2", version)
	}
	err := conn.QueryRowContext(ctx, "SHOW VARIABLES LIKE 'legacy_xa_rollback_at_disconnect'").Scan(&name, &value)
	switch {
	case value == "ON":
		return nil, fmt.Errorf("%s is ON, so a disconnect would undo half of a commit: switch it off", name)
	case errors.Is(err, sql.ErrNoRows):
		return mysql{}, nil
	}
	return mysql{}, err
}

// keepsXA reports whether a prepared transaction outlives its connection.
func keepsXA(version string) bool {
	least, number := []int{5, 7, 7}, make([]int, 3)
	if strings.Contains(version, "MariaDB") {
		least = []int{10, 5, 2}
	}
	_, err := fmt.Sscanf(version, "%d.%d.%d", &number[0], &number[1], &number[2])
	return err == nil && slices.Compare(number, least) >= 0
}

type postgres struct{}

func (postgres) quote(x xid) string { return "'" + x.global() + " " + x.branch() + "'" }

func (postgres) begin(_ xid, level sql.IsolationLevel) []string {
	if level == sql.LevelDefault {
		return []string{"BEGIN"}
	}
	return []string{"BEGIN ISOLATION LEVEL " + level.String()}
}

// In a transaction that has failed or ended, PREPARE TRANSACTION prepares nothing and reports success. SAVEPOINT gives an error
// in both cases, and the server then skips the rest of the line.
func (p postgres) prepare(x xid) []string {
	return []string{"SAVEPOINT coterie; PREPARE TRANSACTION " + p.quote(x)}
}

func (postgres) rollback(xid) []string { return []string{"ROLLBACK"} }

func (p postgres) finish(x xid, commit bool) string {
	if commit {
		return "COMMIT PREPARED " + p.quote(x)
	}
	return "ROLLBACK PREPARED " + p.quote(x)
}

func (postgres) takeOver() string { return "" }

// Only a connection to the database of a transaction can end it.
func (postgres) prepared(ctx context.Context, conn *sql.Conn) ([]xid, error) {
	const query = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()"
	return selectXIDs(ctx, conn, query, func(rows *sql.Rows) (global, branch string, err error) {
		var gid string
		err = rows.Scan(&gid)
		global, branch, _ = strings.Cut(gid, " ")
		return global, branch, err
	})
}

type mysql struct{}

func (mysql) quote(x xid) string { return "'" + x.global() + "','" + x.branch() + "'" }

func (m mysql) begin(x xid, level sql.IsolationLevel) []string {
	if level == sql.LevelDefault {
		return []string{"XA START " + m.quote(x)}
	}
	return []string{"SET TRANSACTION ISOLATION LEVEL " + level.String(), "XA START " + m.quote(x)}
}

func (m mysql) prepare(x xid) []string {
	return []string{"XA END " + m.quote(x), "XA PREPARE " + m.quote(x)}
}

func (m mysql) rollback(x xid) []string { return []string{"XA END " + m.quote(x), m.finish(x, false)} }

func (m mysql) finish(x xid, commit bool) string {
	if commit {
		return "XA COMMIT " + m.quote(x)
	}
	return "XA ROLLBACK " + m.quote(x)
}

// Without autocommit, MariaDB answers XAER_OUTSIDE.
func (mysql) takeOver() string { return "SET autocommit = 1" }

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

func selectXIDs(ctx context.Context, conn *sql.Conn, query string, scan func(*sql.Rows) (global, branch string, err error)) ([]xid, error) {
	rows, err := conn.QueryContext(ctx, query)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", query, err)
	}
	defer func() { _ = rows.Close() }()
	var all []xid
	for rows.Next() {
		global, branch, err := scan(rows)
		if err != nil {
			return nil, err
		}
		if x, ok := parseXID(global, branch); ok {
			all = append(all, x)
		}
	}
	return all, rows.Err()
}

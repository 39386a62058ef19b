package sqltxn

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
)

type postgres struct {
	role string // the setting "role" of the pool's connections; usually "none", which stands for the login
	// changesRoles is set once a branch has had another role. With Config.Dir, the role is reset only from then on. The reset
	// runs deferred triggers with all constraints immediate, which a program with one role does not expect.
	changesRoles atomic.Bool
}

const currentRole = "SELECT current_setting('role')"

func newPostgres(ctx context.Context, conn *sql.Conn) (*postgres, error) {
	limit, err := selectValue(ctx, conn, "SHOW max_prepared_transactions")
	if err != nil {
		return nil, err
	}
	if limit == "0" {
		return nil, errors.New("max_prepared_transactions is 0: set it to max_connections, and restart the server")
	}
	role, err := selectValue(ctx, conn, currentRole)
	return &postgres{role: role}, err
}

func (*postgres) hazard(context.Context, *sql.Conn) (string, error) { return "", nil }

func (*postgres) failoverHazard(context.Context, *sql.Conn) string { return "" }

func (*postgres) standby(ctx context.Context, conn *sql.Conn) (standby bool, err error) {
	err = conn.QueryRowContext(ctx, "SELECT pg_is_in_recovery()").Scan(&standby)
	return standby, err
}

func (*postgres) autocommit(_ context.Context, _ *sql.Conn, f func() error) error { return f() }

func (*postgres) quote(x xid) string { return "'" + x.global() + " " + x.branch() + "'" }

func quoteRole(role string) string { return `"` + strings.ReplaceAll(role, `"`, `""`) + `"` }

func (*postgres) begin(_ xid, level sql.IsolationLevel) []string {
	if level == sql.LevelDefault {
		return []string{"BEGIN"}
	}
	return []string{"BEGIN ISOLATION LEVEL " + level.String()}
}

const (
	// In a transaction that has failed or ended, PREPARE TRANSACTION and COMMIT do nothing and report success. SAVEPOINT gives
	// an error in both cases, and the server then skips the rest of the line.
	requireTransaction = "SAVEPOINT coterie; "
	// requireSync makes the transaction wait for the disk and for synchronous standbys.
	requireSync = "SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') <> 'remote_apply'; "
)

// resetRole returns to the role of the pool, because only the role that has prepared a branch can end it.
// Deferred triggers run first, so that they still have the role of the work.
func (p *postgres) resetRole() string {
	return "SET CONSTRAINTS ALL IMMEDIATE; SET LOCAL ROLE " + quoteRole(p.role) + "; "
}

func (p *postgres) afterWork(statement string) string {
	return requireTransaction + "RELEASE coterie; " + p.resetRole() + requireSync + statement
}

// A transaction gets its number at its first write. The preceding statements run the deferred triggers, which may write too.
func (p *postgres) hasWritten(ctx context.Context, conn *sql.Conn) (bool, error) {
	const query = "SELECT 1 WHERE txid_current_if_assigned() IS NOT NULL AND current_setting('transaction_read_only') = 'off'"
	rows, err := rowsAffected(conn.ExecContext(ctx, p.afterWork(query)))
	return rows > 0, err
}

func (p *postgres) prepare(x xid) []string {
	statement := "PREPARE TRANSACTION " + p.quote(x)
	if x.usesTable() {
		return []string{p.afterWork(statement)}
	}
	if p.changesRoles.Load() {
		statement = p.resetRole() + statement
	}
	return []string{requireTransaction + statement}
}

func (p *postgres) prepareWith(x xid, statement string) []string {
	return []string{statement + "; PREPARE TRANSACTION " + p.quote(x)}
}

func (*postgres) commitOnePhase(xid) []string { return []string{"COMMIT"} }

func (*postgres) rollback(xid) []string { return []string{"ROLLBACK"} }

// After an error, finish tries again as the owner of the branch, if that is another role.
func (p *postgres) finish(ctx context.Context, conn *sql.Conn, x xid, commit bool) error {
	statement := "ROLLBACK PREPARED " + p.quote(x)
	if commit {
		statement = "COMMIT PREPARED " + p.quote(x)
	}
	failure := execute(ctx, conn, statement)
	if failure == nil {
		return nil
	}
	var role, owner string
	query := currentRole + ", owner::text FROM pg_prepared_xacts WHERE owner <> current_user AND gid = " + p.quote(x)
	if conn.QueryRowContext(ctx, query).Scan(&role, &owner) != nil {
		return failure
	}
	p.changesRoles.Store(true)
	defer restore(ctx, conn, "SET ROLE "+quoteRole(role))
	return execute(ctx, conn, "SET ROLE "+quoteRole(owner), statement)
}

// Only a connection to the database of a transaction can end it.
func (*postgres) prepared(ctx context.Context, conn *sql.Conn) ([]xid, error) {
	const query = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()"
	return selectXIDs(ctx, conn, query, func(rows *sql.Rows) (global, branch string, err error) {
		var gid string
		err = rows.Scan(&gid)
		global, branch, _ = strings.Cut(gid, " ")
		return global, branch, err
	})
}

func (*postgres) locate(ctx context.Context, conn *sql.Conn, table string) (qualified, database string, err error) {
	const query = `SELECT relnamespace::regnamespace::text || '.' || quote_ident(relname), current_database()::text
		FROM pg_class WHERE oid = to_regclass('%s') AND relpersistence = 'p'`
	err = conn.QueryRowContext(ctx, fmt.Sprintf(query, table)).Scan(&qualified, &database)
	return qualified, database, err
}

const beginReadCommitted = "BEGIN ISOLATION LEVEL READ COMMITTED; "

func (*postgres) alone(statement string) []string {
	return []string{beginReadCommitted + requireSync + statement + "; COMMIT"}
}

// A SELECT misses an uncommitted row, but an INSERT of the same key waits for it.
func (p *postgres) probe(table string, ids ...string) string {
	var rows []row
	for _, id := range ids {
		rows = append(rows, row{id: id})
	}
	return beginReadCommitted + "SET LOCAL lock_timeout = 1; " + p.ignoreDuplicate(insertRows(table, rows...)) + "; ROLLBACK"
}

func (*postgres) hidesBranches() bool { return false }

// With QueryContext, pgx would keep each of these long statements prepared, and evict the statements of the work.
func (*postgres) count(ctx context.Context, tx *sql.Tx, table string, ids []string) (int, error) {
	rows, err := rowsAffected(tx.ExecContext(ctx, "SELECT FROM "+table+" WHERE "+idIn(ids)))
	return int(rows), err
}

func (*postgres) ignoreDuplicate(insert string) string {
	return insert + " ON CONFLICT (id) DO NOTHING"
}

func (*postgres) deleteRows(table string, ids []string) string {
	return "DELETE FROM " + table + " WHERE " + idIn(ids)
}

func (*postgres) unixSeconds() string { return "floor(extract(epoch FROM now()))" }

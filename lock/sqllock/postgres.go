package sqllock

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/coterie-go/coterie/lock"
)

// PostgresSchema creates the table on PostgreSQL. Add it to your migrations, and grant SELECT, INSERT and UPDATE.
// You may change the table's name. The guarantees depend on the column types and on both keys.
const PostgresSchema = `CREATE TABLE IF NOT EXISTS coterie_locks (
  name bytea PRIMARY KEY,
  token bigint NOT NULL,
  holder bigint,
  expires timestamptz NOT NULL,
  UNIQUE (name, token)
)`

// $1 is the name, $2 the holder, and $3 the TTL in microseconds.
const (
	postgresMicros = `(date_part('epoch', clock_timestamp()) * 1000000)::bigint`
	postgresExpiry = `clock_timestamp() + $3::bigint * interval '1 microsecond'`

	// This condition is always true, and makes the commit durable. Suppose that synchronous_commit is off, and a crash
	// undoes a grant or a renewal. The server would then grant the lock to a second holder.
	postgresDurable = `set_config('synchronous_commit',
		CASE current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, true) <> ''`

	postgresTake = `UPDATE %[1]s SET token = greatest(token + 1, ` + postgresMicros + `), holder = $2, expires = ` + postgresExpiry + `
		WHERE name = (SELECT name FROM %[1]s WHERE name = $1 AND (holder IS NULL OR expires <= clock_timestamp()) FOR UPDATE SKIP LOCKED)
		AND ` + postgresDurable + ` RETURNING token`
	postgresCreate = `INSERT INTO %[1]s (name, token, holder, expires)
		SELECT $1::bytea, ` + postgresMicros + `, $2::bigint, ` + postgresExpiry + `
		WHERE NOT EXISTS (SELECT FROM %[1]s WHERE name = $1) AND ` + postgresDurable + ` ON CONFLICT DO NOTHING RETURNING token`
	postgresRenew = `UPDATE %s SET expires = greatest(expires, ` + postgresExpiry + `)
		WHERE name = $1 AND holder = $2 AND expires > clock_timestamp() AND ` + postgresDurable
	postgresRelease = `UPDATE %s SET holder = NULL WHERE name = $1 AND holder = $2`
	postgresToken   = `SELECT token FROM %s WHERE name = $1 AND holder = $2`

	// A checked transaction prevents the exclusive lock, but not the shared lock. A rival's grant prevents both.
	// These locks delay other grants, so the commit must not wait for the disk.
	postgresOverdue = `FROM %[1]s WHERE name = $1 AND expires < clock_timestamp() - interval '1 second'`
	postgresBlocked = `SELECT set_config('synchronous_commit', 'off', true) ` + postgresOverdue + `
		AND NOT EXISTS (SELECT ` + postgresOverdue + ` FOR UPDATE SKIP LOCKED) FOR KEY SHARE SKIP LOCKED`
)

// keepalive lets the server find a lost machine after 10 + 3 * 5 seconds.
//
// tcp_user_timeout would also cover a response that is on its way. But on Linux it ends the connection of a live client too,
// if that client leaves its receive buffer full.
var keepalive = []struct {
	setting string
	value   int
}{{"tcp_keepalives_idle", 10}, {"tcp_keepalives_interval", 5}, {"tcp_keepalives_count", 3}}

// postgresTable has one row for each name.
//
// The UNIQUE constraint makes the token a key. A check's FOR KEY SHARE then conflicts with a grant, but not with a
// renewal or a release. Foreign keys rely on the same rule, at every isolation level.
type postgresTable struct {
	name           string // has the schema, because a pooled connection may have another search path
	readCommitted  bool   // whether that is the pool's default isolation level; safety does not depend on it
	checkStatement string
}

func openPostgres(ctx context.Context, conn *sql.Conn, name string) (table, error) {
	if err := requireTable(ctx, conn, name, PostgresSchema); err != nil {
		return nil, err
	}
	const query = `SELECT relnamespace::regnamespace::text || '.' || quote_ident(relname), relpersistence = 'p',
		current_setting('default_transaction_isolation') = 'read committed' FROM pg_class WHERE oid = $1::text::regclass`
	var t postgresTable
	var durable bool
	if err := conn.QueryRowContext(ctx, query, name).Scan(&t.name, &durable, &t.readCommitted); err != nil {
		return nil, err
	}
	if !durable {
		return nil, fmt.Errorf("a crash would empty the table: run ALTER TABLE %s SET LOGGED", name)
	}
	columns, err := shortenKeepalive(ctx, conn)
	t.checkStatement = "SELECT " + columns + " FROM " + t.name + " WHERE name = $1 AND token = $2 FOR KEY SHARE"
	return t, err
}

// shortenKeepalive returns the columns of a SELECT that shortens the keepalive until the end of its transaction.
// It keeps each lower value of a connection. A value below 1 stands for the system's default.
func shortenKeepalive(ctx context.Context, conn *sql.Conn) (columns string, err error) {
	const query = "SELECT count(*) > 0 FROM pg_settings WHERE name = $1 AND context = 'user'"
	const column = ", set_config('%[1]s', least(nullif(greatest(current_setting('%[1]s')::int, 0), 0), %[2]d)::text, true)"
	columns = "1"
	for _, k := range keepalive {
		var settable bool
		if err := conn.QueryRowContext(ctx, query, k.setting).Scan(&settable); err != nil {
			return "", err
		}
		if settable {
			columns += fmt.Sprintf(column, k.setting, k.value)
		}
	}
	return columns, nil
}

func (t postgresTable) grant(ctx context.Context, conn *sql.Conn, c claim) (int64, error) {
	token, err := t.grantBy(ctx, conn, postgresTake, c)
	if errors.Is(err, lock.ErrBusy) {
		return t.grantBy(ctx, conn, postgresCreate, c)
	}
	return token, err
}

func (t postgresTable) grantBy(ctx context.Context, conn *sql.Conn, statement string, c claim) (int64, error) {
	if t.readCommitted {
		return scanToken(conn.QueryRowContext(ctx, fmt.Sprintf(statement, t.name), []byte(c.name), c.holder, c.ttl.Microseconds()))
	}
	granted, err := t.execReadCommitted(ctx, conn, statement, c)
	if err != nil {
		return 0, err
	}
	if !granted {
		return 0, lock.ErrBusy
	}
	return scanToken(conn.QueryRowContext(ctx, fmt.Sprintf(postgresToken, t.name), []byte(c.name), c.holder))
}

func (t postgresTable) renew(ctx context.Context, conn *sql.Conn, c claim) (bool, error) {
	return t.execReadCommitted(ctx, conn, postgresRenew, c)
}

func (t postgresTable) release(ctx context.Context, conn *sql.Conn, c claim) (bool, error) {
	if t.readCommitted {
		return matched(conn.ExecContext(ctx, fmt.Sprintf(postgresRelease, t.name), []byte(c.name), c.holder))
	}
	return t.execReadCommitted(ctx, conn, postgresRelease, c)
}

// execReadCommitted overrides the pool's isolation level. Serializable writes would abort each other, and also checked
// transactions. Two statements in one request form one transaction, but drivers allow them neither parameters nor result rows.
func (t postgresTable) execReadCommitted(ctx context.Context, conn *sql.Conn, statement string, c claim) (bool, error) {
	literals := strings.NewReplacer(
		"$1", fmt.Sprintf("decode('%x', 'hex')", c.name),
		"$2", fmt.Sprint(c.holder),
		"$3", fmt.Sprint(c.ttl.Microseconds()),
	)
	statement = fmt.Sprintf(literals.Replace(statement), t.name)
	return matched(conn.ExecContext(ctx, "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; "+statement))
}

func (t postgresTable) check(ctx context.Context, tx Tx, name string, token int64) (bool, error) {
	return matched(tx.ExecContext(ctx, t.checkStatement, []byte(name), token))
}

func (t postgresTable) blocked(ctx context.Context, conn *sql.Conn, c claim) (bool, error) {
	return t.execReadCommitted(ctx, conn, postgresBlocked, c)
}

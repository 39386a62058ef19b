package sqllock

import (
	"context"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/coterie-go/coterie/internal/sqlconn"
	"github.com/coterie-go/coterie/lock"
)

// MySQLSchema creates the table on MySQL and MariaDB. Add it to your migrations, and grant SELECT, INSERT and UPDATE.
// You may change the table's name. The guarantees depend on the column types, the key and the engine.
const MySQLSchema = `CREATE TABLE IF NOT EXISTS coterie_locks (
  name VARBINARY(255) NOT NULL,
  kind ENUM('lease', 'fence') NOT NULL,
  token BIGINT NOT NULL,
  holder BIGINT,
  expires DATETIME(6),
  checks BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (name, kind)
) ENGINE = InnoDB`

// The arguments are the table, the name, the holder and the TTL in microseconds. Literals save the round trip that prepares
// a statement. Each UPDATE changes every row that it matches, so the driver's clientFoundRows does not matter.
const (
	mysqlMicros = `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))`
	mysqlExpiry = `UTC_TIMESTAMP(6) + INTERVAL %[4]d MICROSECOND`
	mysqlLease  = `name = x'%[2]x' AND kind = 'lease'`
	mysqlFree   = `(holder IS NULL OR expires <= UTC_TIMESTAMP(6))`

	mysqlRead = `SELECT COUNT(IF(kind = 'lease', 1, NULL)), COUNT(IF(kind = 'fence', 1, NULL)), COUNT(IF(` + mysqlFree + `, NULL, 1))
		FROM %[1]s WHERE name = x'%[2]x'`
	mysqlProbe  = `SELECT token FROM %[1]s WHERE name = x'%[2]x' AND kind = 'fence' FOR UPDATE SKIP LOCKED`
	mysqlCreate = `INSERT INTO %[1]s (name, kind, token) VALUES (x'%[2]x', 'lease', 0) ON DUPLICATE KEY UPDATE token = token`
	mysqlTake   = `UPDATE %[1]s SET token = GREATEST(token + 1, ` + mysqlMicros + `), holder = %[3]d, expires = ` + mysqlExpiry + `
		WHERE ` + mysqlLease + ` AND ` + mysqlFree
	mysqlToken = `SELECT token FROM %[1]s WHERE ` + mysqlLease + ` AND holder = %[3]d`
	mysqlRenew = `UPDATE %[1]s SET expires = GREATEST(expires + INTERVAL 1 MICROSECOND, ` + mysqlExpiry + `)
		WHERE ` + mysqlLease + ` AND holder = %[3]d AND expires > UTC_TIMESTAMP(6)`
	mysqlRelease = `UPDATE %[1]s SET holder = NULL WHERE ` + mysqlLease + ` AND holder = %[3]d`
	mysqlOverdue = `SELECT COUNT(*) = 2 FROM %[1]s
		WHERE name = x'%[2]x' AND (kind = 'fence' OR expires < UTC_TIMESTAMP(6) - INTERVAL 1 SECOND)`
)

// mysqlTable has two rows for each name, because any InnoDB row lock blocks all updates of its row. Renewals write the
// lease row, and checks lock the fence row.
//
// No statement locks both rows. Suppose that a rival locked the lease row, and then waited for the fence row.
// The holder could then not renew during its own checked transaction.
type mysqlTable struct {
	name           string // has the database, because a pooled connection may use another one
	checkStatement string
}

func openMySQL(ctx context.Context, conn *sql.Conn, cfg Config) (table, error) {
	restore, err := autocommit(ctx, conn)
	if err != nil {
		return nil, err
	}
	defer restore()
	if err := requireTable(ctx, conn, cfg.Table, MySQLSchema); err != nil {
		return nil, err
	}
	var name, ddl string
	if err := conn.QueryRowContext(ctx, "SHOW CREATE TABLE "+cfg.Table).Scan(&name, &ddl); err != nil {
		return nil, err
	}
	if strings.Contains(ddl, "ENGINE=") && !strings.Contains(ddl, "ENGINE=InnoDB") { // some SQL modes omit the engine
		return nil, fmt.Errorf("the table needs InnoDB's row locks: run ALTER TABLE %s ENGINE = InnoDB", cfg.Table)
	}
	t, err := newMySQLTable(ctx, conn, cfg.Table)
	if err != nil {
		return nil, err
	}
	if _, err := conn.ExecContext(ctx, t.format(mysqlProbe, claim{})); err != nil {
		return nil, fmt.Errorf("cannot lock a row, which needs the UPDATE privilege and at least MySQL 8.0 or MariaDB 10.6: %w", err)
	}
	hazard, err := sqlconn.MySQLHazard(ctx, conn)
	if hazard != "" {
		cfg.Log.Warn("sqllock: a server crash can give a lock two holders", "reason", hazard)
	}
	return t, err
}

func newMySQLTable(ctx context.Context, conn *sql.Conn, name string) (mysqlTable, error) {
	if !strings.Contains(name, ".") {
		var database string
		if err := conn.QueryRowContext(ctx, "SELECT DATABASE()").Scan(&database); err != nil {
			return mysqlTable{}, err
		}
		name = sqlconn.MySQLName(database, name)
	}
	check := "UPDATE " + name + " SET checks = checks + 1 WHERE name = UNHEX(?) AND kind = 'fence' AND token = ?"
	// With this variable, MariaDB rejects a check if another check of the same holder has committed since the snapshot.
	isolation, err := sqlconn.MySQLVariable(ctx, conn, "innodb_snapshot_isolation")
	if isolation != "" {
		check = "SET STATEMENT innodb_snapshot_isolation = OFF FOR " + check
	}
	return mysqlTable{name: name, checkStatement: check}, err
}

func (t mysqlTable) format(statement string, c claim) string {
	return fmt.Sprintf(statement, t.name, c.name, c.holder, c.ttl.Microseconds())
}

func (t mysqlTable) grant(ctx context.Context, conn *sql.Conn, c claim) (int64, error) {
	restore, err := autocommit(ctx, conn)
	if err != nil {
		return 0, err
	}
	defer restore()
	if err := t.prepareGrant(ctx, conn, c); err != nil {
		return 0, err
	}
	if _, err := conn.ExecContext(ctx, t.format(mysqlTake, c)); err != nil {
		return 0, err
	}
	token, err := scanToken(conn.QueryRowContext(ctx, t.format(mysqlToken, c)))
	if err != nil {
		return 0, err
	}
	// The fence only rises. Suppose that this statement arrives after a successor's grant: it must not restore the stale token.
	const raise = `INSERT INTO %s (name, kind, token) VALUES (x'%x', 'fence', %d) ON DUPLICATE KEY UPDATE token = GREATEST(token, %[3]d)`
	_, err = conn.ExecContext(ctx, fmt.Sprintf(raise, t.name, c.name, token))
	return token, err
}

// prepareGrant creates a missing lease row. It returns lock.ErrBusy if the grant would fail, or would wait for a checked
// transaction. If a check begins just afterwards, only the winner of the lease row waits for it.
func (t mysqlTable) prepareGrant(ctx context.Context, conn *sql.Conn, c claim) error {
	var hasLease, hasFence, held bool
	err := conn.QueryRowContext(ctx, t.format(mysqlRead, c)).Scan(&hasLease, &hasFence, &held)
	if err != nil {
		return err
	}
	if held {
		return lock.ErrBusy
	}
	if hasFence {
		if _, err := scanToken(conn.QueryRowContext(ctx, t.format(mysqlProbe, c))); err != nil {
			return err
		}
	}
	if !hasLease {
		_, err = conn.ExecContext(ctx, t.format(mysqlCreate, c))
	}
	return err
}

func (t mysqlTable) renew(ctx context.Context, conn *sql.Conn, c claim) (bool, error) {
	return t.update(ctx, conn, mysqlRenew, c)
}

func (t mysqlTable) release(ctx context.Context, conn *sql.Conn, c claim) (bool, error) {
	return t.update(ctx, conn, mysqlRelease, c)
}

func (t mysqlTable) update(ctx context.Context, conn *sql.Conn, statement string, c claim) (bool, error) {
	restore, err := autocommit(ctx, conn)
	if err != nil {
		return false, err
	}
	defer restore()
	return matched(conn.ExecContext(ctx, t.format(statement, c)))
}

// check changes the fence row. Suppose that it only locked the row, in an XA transaction that then prepares.
// After a restart InnoDB locks only the changed rows again, so the transaction could commit after a successor's grant.
func (t mysqlTable) check(ctx context.Context, tx Tx, name string, token int64) (bool, error) {
	return matched(tx.ExecContext(ctx, t.checkStatement, hex.EncodeToString([]byte(name)), token))
}

func (t mysqlTable) blocked(ctx context.Context, conn *sql.Conn, c claim) (bool, error) {
	restore, err := autocommit(ctx, conn)
	if err != nil {
		return false, err
	}
	defer restore()
	var overdue bool
	if err := conn.QueryRowContext(ctx, t.format(mysqlOverdue, c)).Scan(&overdue); err != nil || !overdue {
		return false, err
	}
	_, err = scanToken(conn.QueryRowContext(ctx, t.format(mysqlProbe, c)))
	if errors.Is(err, lock.ErrBusy) {
		return true, nil
	}
	return false, err
}

// autocommit makes each statement commit by itself, until the call of restore.
//
// It also rejects a replica. Suppose that the user's privileges override read_only. The replica would then grant a lock
// that is held on the primary.
func autocommit(ctx context.Context, conn *sql.Conn) (restore func(), err error) {
	var enabled bool
	var readOnly string
	if err := conn.QueryRowContext(ctx, "SELECT @@autocommit, @@read_only").Scan(&enabled, &readOnly); err != nil {
		return nil, err
	}
	if !sqlconn.IsOff(readOnly) {
		return nil, errors.New("the server is read-only: connect to the primary")
	}
	if enabled {
		return func() {}, nil
	}
	restore = func() {
		if _, err := conn.ExecContext(ctx, "SET autocommit = 0"); err != nil {
			sqlconn.Discard(conn)
		}
	}
	if _, err := conn.ExecContext(ctx, "SET autocommit = 1"); err != nil {
		restore()
		return nil, err
	}
	return restore, nil
}

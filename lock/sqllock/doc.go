// Package sqllock provides locks with leases and fencing tokens in a table of PostgreSQL, MySQL or MariaDB.
//
// Use it if your service already has such a database. For shared locks, semaphores or a fair queue, use
// [github.com/coterie-go/coterie/lock/leased].
//
// Create the table from [PostgresSchema] or [MySQLSchema], and pass a [database/sql.DB] with your own driver.
// Error checks are omitted:
//
//	locks, err := sqllock.Open(ctx, sqllock.Config{DB: db})
//	defer locks.Close()
//
//	return lock.Do(ctx, locks, "billing", lock.Options{}, func(ctx context.Context, token uint64) error {
//		tx, err := db.BeginTx(ctx, nil)
//		defer tx.Rollback()
//		if err := locks.Check(ctx, tx, "billing", token); err != nil {
//			return err // another instance may have taken over
//		}
//		_, err = tx.ExecContext(ctx, "UPDATE invoices SET billed = TRUE WHERE NOT billed")
//		return tx.Commit()
//	})
//
// # Tasks
//
//   - Run a job on one instance at a time: [lock.Do]. To run it once in each period, record the period in the checked transaction.
//   - Skip a job that another instance is running: [Client.TryAcquire].
//   - Reject the writes of a stale holder: [Client.Check]. It also works with GORM, sqlx and
//     [github.com/coterie-go/coterie/txn/twophase/sqltxn].
//
// # Guarantees
//
// A lease runs by the database's clock, and renews itself after each quarter of its TTL. The holder treats it as lost
// four fifths of the TTL after it sent the last successful request. A busy pool or a lost response may cost the lease,
// but never gives two holders. If your work can fill the pool, give the Client a small pool of its own.
//
// A paused holder can still act late, and a forward jump of the database's clock ends leases early. A checked transaction
// is safe in both cases: it never commits after a higher token was granted. In return, a paused transaction delays the
// successor. A backward jump of the clock prolongs a dead holder's lease by the size of the jump.
//
// The tokens of a name rise, also after a release and a server restart. They are not consecutive, and need 64-bit columns:
// a token is at least the database's Unix time in microseconds. On PostgreSQL, grants and renewals are durable whatever
// synchronous_commit says. MySQL and MariaDB need innodb_flush_log_at_trx_commit = 1, and sync_binlog = 1 with a binary log.
//
// # Failover
//
// A read-only standby grants nothing. A failover to a synchronous standby keeps all guarantees, if the old primary has stopped.
// A commit is not synchronous if pg_cancel_backend or MySQL's semi-synchronous timeout has ended its wait.
//
// An asynchronous failover or a restored backup can lose the newest grants and renewals. Two instances may then hold a lock,
// for less than one TTL. Check accepts only the newest token that the new primary knows, which may be a previous holder's token.
// New tokens exceed the lost tokens only if the new primary's clock has passed the time of the lost grants.
//
// # Limits and costs
//
//   - A name has at most 255 bytes. Names are compared byte for byte, whatever the collation.
//   - Shared locks and semaphores return [errors.ErrUnsupported].
//   - Waiters poll, with pauses of up to 250 ms, and get the lock in no particular order. A Client has one polling waiter for each name.
//   - A Client holds no connection between calls, so it works behind PgBouncer in transaction mode.
//     Configure the driver's prepared statements for PgBouncer, as for your own queries.
//   - A grant, a renewal and a release cost one commit each. On MySQL and MariaDB a grant costs two commits, or three for a new name.
//   - After a database error, a release retries for one TTL. The context of [lock.Lease.Release] limits only the wait.
//   - Each name keeps one row, or two on MySQL and MariaDB. You may delete all rows of a name whose column "expires" (UTC)
//     lies in the past. Its tokens still rise, unless the database's clock goes back to before the last grant.
//     Deleting a held lock gives two holders until the next renewal.
//   - Timeouts rely on the driver. On a silent connection lib/pq 1.10 ignores them, which costs the lease and delays Close.
//   - It needs at least PostgreSQL 10, MySQL 8.0 or MariaDB 10.6, with a single primary.
//     The tests have run on PostgreSQL 15.18 and 18.6, MariaDB 10.11.19, and MySQL 8.0.30 and 9.6.0.
package sqllock

// Package sqllock provides locks with leases and fencing tokens in a table of PostgreSQL, MySQL or MariaDB.
//
// Use it if your service already has such a database. For shared locks, semaphores or a fair queue, use
// [github.com/coterie-go/coterie/lock/leased].
//
// Create the table from [PostgresSchema] or [MySQLSchema], and pass a [database/sql.DB] with your own driver.
// Each instance runs this code of the Example, which also handles the errors:
//
//	locks, err := sqllock.Open(ctx, sqllock.Config{DB: db, Log: slog.Default()})
//	defer locks.Close()
//
//	hour := time.Now().Truncate(time.Hour)
//	err := lock.Do(ctx, locks, "report", lock.Options{}, func(ctx context.Context, token uint64) error {
//		return reportOnce(ctx, db, locks, token, hour)
//	})
//
// A lock only makes the instances take turns. To run a cron job once in each period, reportOnce takes three steps:
//
//  1. It returns if the database has a record of this hour.
//  2. It does the slow work, outside a transaction.
//  3. In one short transaction, it calls [Client.Check], and stores the result with the hour.
//
// # Tasks
//
//   - Run a job on one instance at a time: [lock.Do].
//   - Skip a job that another instance is running: [Client.TryAcquire].
//   - Reject the writes of a stale holder: [Client.Check]. It also works with GORM, sqlx and
//     [github.com/coterie-go/coterie/txn/twophase/sqltxn].
//   - Learn of a lock that a checked transaction blocks: Config.Log.
//
// # Guarantees
//
// A lease runs by the database's clock, and renews itself after each quarter of its TTL. The holder treats it as lost
// four fifths of the TTL after it sent the last successful request. A busy pool or a lost response may cost the lease,
// but never gives two holders. If your work can fill the pool, give the Client a pool of its own.
//
// A paused holder can still act late, and a forward jump of the database's clock ends leases early. A checked transaction
// is safe in both cases: it never commits after a higher token was granted. In return, the open transaction of a paused
// holder or a lost machine delays the successor: see [Client.Check]. A backward jump of the clock prolongs a dead holder's
// lease by the size of the jump.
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
// # Connections
//
// A Client usually takes up to 16 connections, and never over 96. Its statements queue for them. Renewals and releases have
// eight connections, and callers that ask for a lock have the other eight. It takes more in two cases:
//
//   - If statements queue for half a second although the database responds, both kinds get up to 32.
//   - If the queue would take over three quarters of the time until their deadline, callers get up to 32 at once, or 64 if
//     that is not enough. The Client estimates the wait from the round trip at [Open], and from its recent grants.
//
// If the pool has a MaxOpenConns, the Client uses that many, and callers get at most half.
//
// By default a Client can keep 16 * TTL / T leases, where T is the time of a renewal. That takes one round trip on PostgreSQL,
// and two on MySQL and MariaDB. Beyond that it logs a warning, and then loses leases. With many names on a distant database,
// grants and polls are slower too, so set a high MaxOpenConns: twice the number of concurrent callers. Raise MaxIdleConns too,
// or the pool keeps reconnecting. If the server cannot accept 96 connections from each busy instance, set a lower MaxOpenConns.
//
// # Deleting old rows
//
// Each name keeps one row, or two on MySQL and MariaDB. If you use many names, delete the expired ones from time to time.
// A name's tokens still rise, unless the database's clock goes back to before its last grant. On PostgreSQL:
//
//	DELETE FROM coterie_locks WHERE name IN (SELECT name FROM coterie_locks WHERE expires < now() FOR UPDATE SKIP LOCKED)
//
// On MySQL and MariaDB, a DELETE that scans the table locks the rows of live leases too, and these leases end.
// So run this query first. Then run both other statements for each of its rows, outside a transaction:
//
//	SELECT name, token FROM coterie_locks WHERE expires < UTC_TIMESTAMP()
//	DELETE FROM coterie_locks WHERE name = ? AND kind = 'fence' AND token <= ?
//	DELETE FROM coterie_locks WHERE name = ? AND kind = 'lease' AND token <= ?
//
// A TryAcquire that meets the deletion may return [lock.ErrBusy]. Deleting a held lock gives two holders until the next renewal.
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
//   - Timeouts rely on the driver. lib/pq 1.10 and 1.12 ignore them on a silent connection, which costs the lease and delays Close.
//   - It needs at least PostgreSQL 10, MySQL 8.0 or MariaDB 10.6, with a single primary.
//     The tests have run on PostgreSQL 15.18 and 18.6, MariaDB 10.11.19, and MySQL 8.0.30 and 9.6.0.
package sqllock

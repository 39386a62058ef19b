// Package sqltxn commits one transaction in several SQL databases, or in none. It speaks PREPARE TRANSACTION to PostgreSQL, and
// XA to MySQL and MariaDB. It works on a *sql.DB, and imports no driver.
//
// Each instance of a service needs a [Coordinator], and no disk. If the databases belong to different services, give each
// service's twophase.Node a [Participant]. If one side is a message, an outbox is simpler: see mq.SQLOutbox.
//
// Here orders is a *sql.DB of PostgreSQL, and stock is one of MySQL. Both have the table from [Schema].
// Check the error of Open too.
//
//	databases := map[string]*sql.DB{"orders": orders, "stock": stock}
//	c, err := sqltxn.Open(ctx, sqltxn.Config{Table: "coterie_decisions", Databases: databases, Audit: true, Log: slog.Default()})
//	defer c.Close()
//	err = c.Run(ctx, []string{"orders", "stock"}, func(ctx context.Context, tx map[string]*sql.Tx) error {
//		if _, err := tx["orders"].ExecContext(ctx, "INSERT INTO orders (item) VALUES ($1)", "lamp"); err != nil {
//			return err
//		}
//		_, err := tx["stock"].ExecContext(ctx, "UPDATE stock SET pieces = pieces - 1 WHERE item = ?", "lamp")
//		return err
//	})
//	switch {
//	case err == nil, errors.Is(err, txn.ErrNotVisible):
//		log.Print("ordered") // after ErrNotVisible, one database shows it later
//	case errors.Is(err, coterie.ErrUnknownOutcome):
//		log.Print("look for the order before you repeat it: ", err)
//	case errors.Is(err, txn.ErrAborted):
//		log.Print("nothing happened, so you may repeat it: ", err)
//	default:
//		log.Print("it did not begin: ", err)
//	}
//
// # Tasks
//
//   - Let any instance complete the transactions of a dead instance: Config.Table.
//   - Keep the decisions on a local disk instead: Config.Dir.
//   - Move from Dir to Table: deploy with both fields, and then without Dir. Instances in all modes may share the databases.
//   - Use GORM or sqlx: copy from examples/databases/recipes/recipes.go.
//   - Find transactions that hold their locks: [Coordinator.InDoubt]. Alert on Metrics.OldestInDoubt and Metrics.ListAge.
//   - Learn which transactions a failover has split: Config.Audit. Alert on Metrics.LostBranches.
//
// # Guarantees
//
//   - A transaction has one outcome in all databases, through lost responses, cancelled contexts, pauses, and crashes of the process
//     or a server. No clock affects that.
//   - The decision is durable before any prepared branch commits. When Run returns nil, every database shows the transaction.
//   - No connection returns to its pool inside a transaction.
//
// The databases commit one after another, so a concurrent reader can see the transaction in only one of them.
// No server sees a deadlock that spans two databases. Use the databases in one order, and give each Run a deadline.
//
// # Decisions in a table
//
// Run inserts a row inside the transaction of its first database, prepares the other databases, and commits the first one.
// That commit is the decision. It is durable whatever synchronous_commit says. A row is deleted after about 25 s, once each of
// its databases has reported no branch. So the table holds only the recent commits.
//
// An instance that has the same databases ends a dead instance's transactions about 2 s after its connections close. With round
// trips of 300 ms that takes about 20 s. A paused instance or a lost machine keeps its connections, and so its locks.
// Bound that time by idle_in_transaction_session_timeout in PostgreSQL, and by wait_timeout in MySQL and MariaDB.
//
// Each table has a random identity, so a wrong address decides nothing. A copy of a database under the same name has the same
// identity: empty the copy's table before a Coordinator uses it beside the original. A table also gets a new identity if you
// rename it or its database. Transactions that are in doubt at that moment may need [Coordinator.Resolve]. Commit a transaction if
// its first database shows its data, or has its Branch.ID in the table.
//
// To retire a database:
//
//  1. Deploy a version whose calls of Run omit the database. Keep it in Config.Databases.
//  2. Wait until InDoubt lists no branch from before that deploy, and until no table has the database's identity in a row's detail.
//     Open logs that identity as "journal". The cleanup usually needs half a minute.
//  3. Remove the database from Config.Databases, and then stop its server.
//
// If you remove it earlier, the other tables keep its last commits, and the branches that it decides keep their locks.
// Add it again to end both.
//
// # Lost commits
//
// A failover to an asynchronous replica, or a restored backup, loses one database's part of the last transactions.
// No protocol can prevent that. With Config.Audit, each branch that writes leaves a row in its table, and the instance rereads its
// recent rows every 5 s. For each missing row it logs an error with the database and the [ID], and adds one to Metrics.LostBranches.
// Let the work store or log its ID, so that you can find the other parts and repair the data.
//
//   - The instance must survive the failover, because only its memory has its commits. It must reach the new primary within
//     about 10 s. If it is later, it logs how many commits it cannot check, and adds one to Metrics.Failures.
//     That warning can also follow an outage of a few seconds without a failover, because the instance cannot tell them apart.
//   - It remembers the last 262,144 commits of each database, in about 10 MB. Within that number, the replica may lag for any time.
//     It logs a warning if that number is too small.
//   - It covers the calls of Run that return nil or txn.ErrNotVisible. It omits coterie.ErrUnknownOutcome, Participants,
//     and a branch in PostgreSQL that makes itself read-only after a write.
//   - It also reports a part without writes, if that part has locked rows, or is in MySQL, in MariaDB or in the first database.
//   - Set read_only on the replicas of MySQL and MariaDB. Otherwise a lagging replica passes for a primary that has lost commits.
//
// # Decisions in a directory
//
// Each instance ends only the transactions of its own journal, and they hold their locks until then.
//
//   - If an instance is dead, call [Open] with its directory, on any machine. Start its Nodes too, if it had Participants.
//     Close it when InDoubt lists no branch that is Own.
//   - Prepare for a lost directory: let the work store its [ID] in each database. After the loss, call [Coordinator.Resolve] for each
//     transaction. Commit it if one database shows its ID. Otherwise roll it back: Run has not returned nil, although it may have
//     returned txn.ErrNotVisible.
//
// Never restore or copy the directory: treat it as lost instead. A copy takes up to 256 of the following transactions for aborted, and
// leaves all later ones to the operator. A transaction may also return with a restored database. The journal decides it as before,
// unless more than 4,096 aborts and starts have followed. It then leaves the transaction to the operator.
//
// # Servers
//
// A server must keep each transaction that it has prepared or committed, so fail over only to a synchronous replica. A restore of
// one database loses its half of the later transactions. The recovery waits while an address leads to a standby or a read-only server.
// Replication is not synchronous once pg_cancel_backend, or the timeout of MySQL's semisynchronous mode, has ended a wait for the replica.
// A semisynchronous MariaDB needs rpl_semi_sync_master_wait_point = AFTER_SYNC, on its replicas too. With the default it does not
// wait at XA PREPARE, and Open logs a warning.
//
// PostgreSQL needs max_prepared_transactions. Set it to max_connections, on standbys too. It cannot prepare work that has used a
// temporary table, LISTEN or NOTIFY. After a failed statement it aborts the transaction, unless the work returns to a savepoint.
// The work may use SET LOCAL ROLE. To end the transactions of another login, an instance's role must be a member of that login.
//
// MySQL needs the privilege XA_RECOVER_ADMIN, and MariaDB needs version 10.5.2. All tables must use InnoDB. An interrupted statement
// may go on waiting, with its locks, so set innodb_lock_wait_timeout near the deadline of Run. In the following cases a server crash
// can lose an acknowledged commit. Open then returns an error with Config.Table, and logs a warning with Config.Dir alone.
//
//   - MySQL is older than 8.0.30 (MySQL bug 98709). Before 5.7.7, Open always returns an error.
//   - innodb_flush_log_at_trx_commit is 0 or 2.
//   - The binary log is on, and sync_binlog is not 1.
//
// A crash of MariaDB 10.11 under XA harmed its replica in three of three runs. Check or rebuild the replicas after such a crash.
// Rarely, MariaDB confirms a commit that meets the close of the branch's connection, but keeps the rows locked until its restart.
// The Coordinator keeps the decision, and completes the transaction then. Config.Table needs a binlog_format of ROW or MIXED.
//
// The tests have run on PostgreSQL 15.18 and 18.6, MariaDB 10.11.19, and MySQL 8.0.30 and 9.6.0.
//
// # Pools
//
// The recovery needs a connection, although all users of the pool may be waiting for the locks of a prepared transaction.
//
//   - If a pool stays full, the Coordinator raises its MaxOpenConns by one for a moment. Let the server accept that connection.
//   - With Config.Table, the Coordinator keeps one connection of a pool without MaxOpenConns. Add one to the size of a pgxpool.
//   - Otherwise, and if that connection breaks, the recovery waits in the queue of a pgxpool. Give all its users a deadline below 2 minutes.
//   - PgBouncer must run in session mode. In transaction mode it gives the connection away after PREPARE, and the commit then
//     queues behind the work that waits for it.
//   - The driver must obey a context on a silent connection. pgx does. lib/pq 1.10.9 and 1.12.3 wait for the TCP timeout,
//     which also stops the recovery and the audit.
//
// # Costs
//
// A transaction takes one connection of each of its databases. Beside the work, it costs three round trips to PostgreSQL or four to
// MySQL, and two syncs there. A database that is only read costs the same. With a table, the first database needs only one sync,
// and a MariaDB that is not the first needs a fifth round trip. Config.Audit adds a round trip to a PostgreSQL or MySQL that is not the first.
// With a directory, concurrent transactions share the sync of the journal.
// Each second the Coordinator lists the prepared transactions of each database.
package sqltxn

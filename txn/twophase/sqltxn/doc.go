// Package sqltxn commits one transaction in several SQL databases, or in none. It speaks PREPARE TRANSACTION to PostgreSQL, and
// XA to MySQL and MariaDB. It works on a *sql.DB, and imports no driver.
//
// One process needs a [Coordinator] and a directory for its journal. If the databases belong to different services, give each
// service's twophase.Node a [Participant]. If one side is a message, an outbox is simpler: see mq.SQLOutbox.
//
// Here orders is a *sql.DB of PostgreSQL, and stock is one of MySQL. Check the errors of Open and Run.
//
//	c, err := sqltxn.Open(ctx, sqltxn.Config{Dir: "/var/lib/shop/txn", Databases: map[string]*sql.DB{"orders": orders, "stock": stock}})
//	defer c.Close()
//	err = c.Run(ctx, []string{"orders", "stock"}, func(ctx context.Context, tx map[string]*sql.Tx) error {
//		if _, err := tx["orders"].ExecContext(ctx, "INSERT INTO orders (item) VALUES ($1)", "lamp"); err != nil {
//			return err
//		}
//		_, err := tx["stock"].ExecContext(ctx, "UPDATE stock SET pieces = pieces - 1 WHERE item = ?", "lamp")
//		return err
//	})
//
// # Guarantees
//
//   - A transaction has one outcome in all databases, through lost responses, ended contexts, and crashes of the process or a server.
//   - The decision is synced before the first commit. When Run returns nil, every database shows the transaction.
//   - Instances with their own directories may share the databases. Each one ends only the transactions that carry its random identity.
//   - No connection returns to its pool inside a transaction.
//   - A commit or rollback uses the connection of its work. The recovery needs another one. If the pool stays full, the Coordinator
//     raises its MaxOpenConns by one for a moment, because all its users may be waiting for the locks of a prepared transaction.
//
// The databases commit one after another, so a concurrent reader can see the transaction in only one of them.
//
// # Servers
//
// PostgreSQL needs max_prepared_transactions. Set it to max_connections, on standbys too. It cannot prepare work that has used a
// temporary table, LISTEN or NOTIFY. After a failed statement it aborts the transaction, unless the work returns to a savepoint.
// Only the same role, or a superuser, can end a prepared transaction.
//
// MySQL needs version 5.7.7, and from version 8 the privilege XA_RECOVER_ADMIN. MariaDB needs version 10.5.2. Earlier versions
// roll a prepared transaction back at a disconnect. All tables must use InnoDB. The tests run on PostgreSQL 15 and MariaDB 10.11.
//
// A server must keep each transaction that it has prepared. So keep innodb_flush_log_at_trx_commit at 1, and fail over only to a
// synchronous replica.
//
// Let each server accept one more connection than the pool has. PgBouncer must run in session mode: in transaction mode it gives
// the connection away after PREPARE, and the commit then queues behind the work that waits for it.
//
// No server sees a deadlock that spans two databases. Use the databases in one order, and give each Run a deadline.
// In MySQL and MariaDB an interrupted statement may go on waiting, with its locks. Set innodb_lock_wait_timeout near that deadline.
//
// # Transactions in doubt
//
// A prepared transaction holds its locks until its instance ends it. Alert on Metrics.OldestInDoubt, which covers all instances,
// and on Metrics.ListAge. [Coordinator.InDoubt] lists the transactions.
//
//   - If an instance is dead, call [Open] with its directory, on any machine. Start its Nodes too, if it had Participants.
//     Close it when InDoubt lists no branch that is Own.
//   - If the directory is lost, call [Coordinator.Resolve] for each transaction. Commit it if one database already shows its data.
//     Otherwise roll it back: Run has not returned nil, although it may have returned txn.ErrNotVisible.
//
// Never restore or copy the directory: treat it as lost instead. A copy takes up to 256 of the following transactions for aborted, and
// leaves all later ones to the operator. A transaction may also return with a restored database. The journal decides it as before,
// unless more than 4,096 aborts and starts have followed. It then leaves the transaction to the operator.
//
// # Costs
//
// A transaction takes one connection of each of its databases. Beside the work, it costs three round trips to PostgreSQL or four to
// MySQL, and two syncs there. A database that is only read costs the same. Concurrent transactions share the sync of the journal.
// Each second the Coordinator lists the prepared transactions of each database.
package sqltxn

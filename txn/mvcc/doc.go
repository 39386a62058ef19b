// Package mvcc is a multi-version key-value store with transactions: each transaction reads a snapshot, reads never
// block, and conflicting writers fail and can try again.
//
// Use it as the transactional state of one node: in memory, or durable through a Journal. Do not use it for data larger
// than memory: all data is held in memory, even with a Journal.
//
// This writes a key, and scans a range. Error checks are omitted.
//
//	store, err := mvcc.Open(mvcc.Config{})
//	defer store.Close()
//	err = store.Update(ctx, func(tx *mvcc.Tx) error {
//		return tx.Put("fruit/pear", []byte("5"))
//	})
//	err = store.View(ctx, func(tx *mvcc.Tx) error {
//		for key, value := range tx.Scan("fruit/", "fruit0") { // tx.Get(key) returns a value and a bool
//			fmt.Printf("%s %s\n", key, value)
//		}
//		return nil
//	})
//
// [Store.Update] and [Store.View] run a function in a transaction and try again on conflict; [Store.Begin] returns the
// transaction itself. [Store.Join] and the methods of txn.Participant make a store one of the resources of a
// transaction across nodes (package txn/twophase).
//
// # Guarantees
//
//	Level         forbids                                                               source
//	Snapshot      dirty and lost writes, dirty and fuzzy reads, read skew, phantoms      Berenson et al. 1995
//	Serializable  all of these, and write skew, also through ranges and missing keys,    Cahill, Roehm and Fekete 2008
//	              and the read-only anomaly: as if one transaction ran after another     Fekete, O'Neil and O'Neil 2004
//
// Serializable is serializable snapshot isolation. The store remembers the reads of concurrent transactions, and finds
// the antidependencies: one transaction read a value that another overwrote. It rejects a transaction that would
// complete a structure of two in a row, which every execution that is not serializable contains (section 3.2). It may
// reject a transaction that would have been harmless. The store looks for antidependencies when a transaction ends, so
// that a read costs little.
//
// A transaction that only reads fails only if its snapshot contains the commit at the end of such a structure. This is
// the rule of PostgreSQL (Ports and Grittner, README-SSI). It lets a long [Store.View] finish under steady writes.
//
// # Transactions over several stores
//
// Transactions over several Serializable stores, committed by package txn/twophase, are serializable over all of them.
// The price is that a transaction that is asked to prepare fails by any antidependency, and not only by two.
//
// Each store makes such a transaction visible when it learns the decision, which is not the same moment everywhere. So
// a reader of one store alone may see a transaction that another store does not show yet, and two such readers may see
// two transactions in different orders. Readers of one store do not wait for a decision. To see each transaction wholly
// or not at all, use [Store.ReadAt], or read all Serializable stores in one transaction of txn/twophase.
//
// A restart loses the work of transactions that are not prepared. Join refuses to continue such work after a Close or an
// Abort, for the newest 65,536 IDs. After a crash the store cannot know the work. Package txn/twophase compares
// incarnations for that reason. A coordinator of your own must do the same, and abort a transaction if a store was
// restarted since its first Join.
//
// # Snapshots over several stores
//
// Set Config.History or Config.Interval on all stores. A transaction then commits at the same time in all of them.
// [Store.ReadAt] with one time on several stores sees each transaction wholly or not at all. It sees a transaction only
// together with the transactions whose writes that transaction read. Both hold at either Level, and with wrong clocks.
// The store does not validate the reads of ReadAt, so they can show the read-only anomaly at either Level.
//
// Config.Interval adds external consistency (Corbett et al., "Spanner", 2012). If one writing transaction was answered
// before another began, on any nodes, the first has the lower time. This holds while every clock is within its bound.
// Each commit waits about as long as the clock's interval is wide.
//
// The store keeps all versions of the last 1.25 times Config.History in memory. A key that is not written again keeps its
// versions for that long after its last write. A restart discards the history.
//
// # Backups
//
// A Store is a source and a target of package replication/backup: see [Store.Freeze] and [Store.Restore].
//
// # Durability
//
// With a Journal, nothing is visible or acknowledged before it is durable. Waiting commits share one Append. A crash
// loses open transactions and keeps committed and prepared ones. A prepared transaction holds its keys, and the keys
// and ranges that it has read, until its decision. Other transactions that write these fail and are tried again.
// Checkpoints keep the journal short, and commits continue during a checkpoint. A transaction must fit into one record
// of the journal, 1 GiB; a larger one is rejected with [ErrTooLarge].
//
// Fault model: crash and restart. An error of the Journal stops the store for good ([Store.Err]). A [clock.HLC] orders
// the commits within the store, even if the wall clock jumps.
//
// # Costs
//
// [Store.Get], [Tx.Get] and [Tx.Scan] take no lock. The cost of a commit grows with the keys that its transaction has
// read and written, and with the newer versions that the store keeps of the keys read. Without Config.History these are
// few, however many commits have followed the begin. The store keeps the versions that open transactions see, and a few
// between them. It also remembers the ranges that were read since the oldest open transaction began, so end every transaction.
//
// Each append to a value from the store copies that value. To add many items, append to your own slice and Put it once.
//
// Commits free the old versions, also of keys that they do not write: 256 keys for each commit, and one more for each
// write. An idle store frees nothing.
package mvcc

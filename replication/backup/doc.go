// Package backup takes full, incremental and differential backups of several running stores, verifies them, and restores them.
//
// Use it to survive the loss of all nodes. A cluster that has lost a minority needs no backup: replace the nodes.
//
//	set, err := backup.Open(dir)
//	id, err := set.Take(ctx, map[string]backup.Source{"users": users, "orders": orders})
//	err = set.Restore(ctx, id, backup.Into{"users": newUsers, "orders": newOrders})
//
//	Source and Target              writes            read at one time with the other groups
//	mvcc.Store                     changes           yes; it needs a Config.History
//	kv.Client                      changes           no
//	consensus.Driver (raft.Node)   its whole state   no
//	percolator.DB                  its whole state   no, but it is one group with all its shards
//
// # A backup job
//
//  1. [Open] a directory that holds only backups, on another disk than the nodes.
//  2. Call [Set.Take] with a deadline. If the deadline ends a wait, the error names the undecided transactions or the lock.
//  3. Call [Set.Verify]. If it reports damage, take another backup.
//  4. Call [Set.Prune] or [Set.PruneOlder].
//
// [Set.WithProgress] reports the progress of these calls and of a restore. The program examples/backup shows the steps for
// txn/mvcc stores under two-phase commit.
//
// # Guarantees
//
//   - Writers go on. A backup has every write and transaction that was acknowledged before [Set.Take] began.
//   - No backup holds half a transaction of txn/twophase over mvcc stores. [Info] says if the groups are of one moment.
//   - A backup exists wholly or not at all, also after a crash. Deleted keys stay deleted.
//   - A backup of [Set.TakeDifferential] needs only itself and the data of the last full backup, which [Set.Prune] keeps.
//   - A damaged, cut, missing, swapped or newer file gives a [*FileError] before any target changes.
//   - A store that is not empty rejects a restore.
//   - Revisions, fencing tokens and the times of an oracle continue after a gap, above the numbers of the lost store.
//     [Set.Restore] names the case that needs a gap of your own.
//
// # Locks
//
// Any number of goroutines and processes may use the directory of [Open]. A call waits as long as its context allows.
// The locks are the files .write.lock and .read.lock, and end with their process.
// Run all jobs on one directory as one user, because only the owner can read the files.
//
//	call               waits for
//	Open, List, Info   nothing
//	Take               Take and Prune
//	Verify, Restore    a Prune that is removing files
//	Prune              Take and Prune; before it removes files, also Verify and Restore
//
// A reader takes no lock if it cannot open the lock file, as on a read-only or full disk.
//
// # Limits
//
//   - Files are not compressed. To encrypt them, give [New] a sealed.Snapshots. On Unix only the owner can read new files.
//   - A restore is atomic for each group, but not over the groups. After a failure a percolator.DB needs a new store.
//   - A restore needs the memory of the restored store, its log in memory, and at most 64 MiB. A replica needs more while
//     it writes a snapshot to a slow disk: at most the size of the backup. These bounds count the live heap, not the garbage.
//   - An incremental backup writes only changes, but reads the earlier files of its chain.
//   - For a [Source] with a format of your own, a differential backup is full if Prune has taken its parent off [Set.List].
//   - A node of pbft, hotstuff or tendermint cannot restore its own backup. With these protocols, use a kv.Client.
//   - A restored store does not know the leases granted after the backup. Let them run out before clients return.
//   - Stores remember their changes in memory, so the first backup after a restart is full.
//   - A backup has at most 1,024 groups, with names of at most 1,024 bytes.
package backup

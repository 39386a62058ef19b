// Package locking is a key-value store whose transactions use strict two-phase locking over keys and ranges.
//
// Use it for hot keys, where optimistic transactions repeat their work in vain: here they wait in a queue. Read a key
// that you will write by [Tx.GetForUpdate]. If conflicts are rare or readers are long, use txn/mvcc, whose readers
// block no writer. [Store.Join] makes the store a participant of txn/twophase or txn/paxoscommit.
//
// # Guarantees
//
//   - Transactions are strictly serializable. Range locks stop phantoms.
//   - No deadlock lasts within a store. The [Policy] counts the holders of a lock and the requests ahead in its queue.
//   - [Store.Update] keeps the age of its first try, so younger transactions cannot starve it.
//   - A transaction that lost a conflict reads and writes nothing more. A prepared transaction never loses.
//   - With a Journal, a commit is durable before it is visible. Prepared transactions keep their locks through a crash.
//
// # Limits and costs
//
// All data is in memory. See [MaxKeyBytes] for the sizes. A lock request takes time for the locks that overlap it.
// Ranges that its transaction holds do not count at either side of the request. A scan also steps over the keys that
// its transaction has deleted, but skips a run of them that an earlier scan has passed.
// Concurrent commits share one sync, but a hot key commits once per sync.
// Commits continue during a checkpoint of the journal. An error of the journal stops the store.
//
// A restart loses the work of transactions that are not prepared. Join refuses to continue such work after a Close
// or an Abort, for the newest 65,536 IDs. After a crash the store cannot know the work. Both commit protocols notice
// the restart of a node, so restart a crashed store and its node together.
package locking

// Package percolator adds transactions over many keys to any store that can compare and swap one key.
//
// Use it when clients in several processes share a plain key-value store, or several shards. No coordinator exists:
// the next reader finishes or undoes the commit of a crashed client. For data of one process, txn/mvcc is faster. For
// hot keys use txn/locking. This package has no range scans.
//
// # Guarantees
//
//   - A transaction commits wholly or not at all, wherever its client crashes or pauses.
//   - A transaction reads one snapshot, which contains every commit that was answered before its begin.
//   - Of two concurrent writers of a key at most one commits. [Serializable] also forbids write skew.
//   - A commit whose deciding response is lost returns coterie.ErrUnknownOutcome, never txn.ErrAborted.
//   - Versions stay while an open transaction of any client can read them.
//
// Wall clocks only decide when a client counts as dead. A wrong clock causes retries, and never a wrong result.
//
// # Backups
//
// A DB is a source and a target of package replication/backup. [DB.Freeze] reads all [Shards] at one moment. Separate
// backups of the shards can hold half a transaction. With one shard, a backup of its store and of the oracle's node works too.
// Each shard stores the list of all shards, so a backup with a missing, empty or foreign shard fails with [ErrShards].
// [DB.Restore] needs an empty store, and works with any oracle.
//
// # Limits and costs
//
// The keys of a crashed client stay locked for Config.LockTTL. A long commit renews its locks. All clients must use the
// same oracle, and all access to the keys must go through this package. See [MaxKeyBytes] for the sizes.
//
// A read takes one Get. A commit of n keys takes 2n+1 Swaps, each after a Get. Serializable reads each unwritten key
// again.
//
// Active clients announce their snapshots in one key. If that key is busy, or a read takes over a fiftieth of
// Config.ReaderTTL, they share announcements. Then thousands of clients can work, but old versions stay for 1.5 times
// ReaderTTL. A client with a transaction of over a quarter of ReaderTTL still writes the key three times per ReaderTTL.
// The default suits 100 such clients at 5 ms per call; raise it for more. Open one DB per process.
// A far client that loses its races for the key asks the others to share, which takes a few seconds.
// The defaults of LockTTL and ReaderTTL suit calls of up to 300 ms.
//
// All versions of a key share one value of the store. Each write of a key removes its unneeded versions. A client frees
// a deleted or much larger old value in the background, soon after its last reader has ended. Until then the client
// keeps the key in memory. Close passes up to 480 KiB of such keys on to the other clients. After a crash, the next
// read, write or backup of the key frees the value.
//
// A deleted key leaves a tombstone of about 30 bytes beside the key, forever. It keeps a paused client from missing the
// deletion. A backup has no tombstones.
//
// A Delete needs room for its lock, and Begin for its announcement. So a store that is full to its last bytes can reject
// both. Raise its limit then, such as kv.Config.MaxBytes.
//
// Paper: Peng and Dabek, "Large-scale Incremental Processing Using Distributed Transactions and Notifications", 2010.
package percolator

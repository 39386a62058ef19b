// Package etcd lets a [kv.Client] work on an etcd cluster.
//
// Use it if you already run etcd, and want lock/leased, kv/catalog or kv/config on it. They run unchanged. Stay with a kv.Store
// if you need a call from the list below, or many locks a second. The tests run on etcd 3.7.
//
//	client, err := clientv3.New(clientv3.Config{Endpoints: addrs, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 2 * time.Second})
//	replica, err := etcd.New(etcd.Config{Client: client})
//	store, err := kv.NewClient(kv.ClientConfig{Replica: replica})
//	locks, err := leased.New(leased.Config{Replica: replica})
//
// Always set the keep-alive. Without it, one server that has lost power delays calls and can cost locks, although the cluster is healthy.
//
// # Guarantees
//
// The guarantees of package kv hold for transactions, reads and watches. Package kvtest checks them on three servers.
// If etcd has authentication, the user needs to read and write only the keys below Config.Prefix. Only Compact needs the role root.
//
// etcd has no sessions, so a write is applied at most once. The client retries it only if it was never sent, or if etcd has rejected it.
// After any other timeout or broken connection the error is coterie.ErrUnknownOutcome. If that happens to an Acquire, its leased.Client
// loses all locks with the same TTL. A full etcd also gives that error, because etcd can apply a write and then report that it is full.
//
// The key Prefix+"sequence" holds the last digits of sequential keys. Copy it with the other keys, and do not write it. If it is
// absent, the next sequential Put reads all keys and continues after their largest digits. That takes two more revisions, also at
// the first use of a Prefix. Locks stay exclusive, but the digits of deleted keys can then be given again.
//
// # Unsupported calls
//
// These calls return errors.ErrUnsupported and change no key:
//   - Rollback, also in a Txn.
//   - Freeze, CheckRestore and Restore. Use the snapshots of etcd.
//   - Grant and KeepAlive, unless the TTL is a whole number of seconds and at least etcd's least TTL. That is 1.5 election
//     timeouts, and 2 s by default.
//   - A Txn with a branch that puts a key twice, or puts a key into a span that it deletes.
//   - A Txn over etcd's --max-txn-ops, 128 by default. The error is also coterie.ErrTooLarge. A Txn without writes takes one
//     more operation, and a Txn with a sequential Put up to three. A condition on a count takes one for each key that decides it.
//     So TryAcquire gets this error at a semaphore with more than about 120 holders.
//
// A request over etcd's --max-request-bytes, 1.5 MiB by default, is coterie.ErrTooLarge. There is no kv.Config, and so no Validate.
//
// # Differences from a Store
//
//   - Revisions belong to the whole cluster. Writes outside Config.Prefix take revisions too, and Compact compacts their history too.
//   - etcd keeps all revisions until an operator or its auto-compaction compacts them.
//   - The leader's own clock ends a lease, up to half a second late. A new leader gives each lease its full TTL again.
//   - Status has only Revision and Oldest. The other fields are -1. LeaseInfo.Left is rounded down to seconds.
//   - The CompactedError of a Txn names the oldest Get of both branches.
//   - A response has at most 1,000 keys for each Get, whatever their size.
//   - A watch that begins or reconnects at a compacted revision ends with kv.ErrCompacted, even if its keys have not changed. An idle
//     watch moves its revision forward twice in each Config.Timeout.
//   - After a restore of etcd, fencing tokens can repeat. The flag --bump-revision of etcdutl prevents that.
//
// # Costs
//
// All sequential keys below one Prefix share one order. A process repeats its request if another process has taken larger digits
// meanwhile. The oldest request soon wins, so a slow process does not starve. A lock takes about one repetition among 4 processes that
// lock without a pause, and 7 among 40. Give unrelated locks a Prefix each. A new watch or waiter can take 100 ms longer in a busy
// cluster, because etcd serves watches of earlier revisions at that interval.
//
// etcd can compare neither a count nor the value of an absent key. Such a Txn reads the keys first, and repeats if they have
// changed meanwhile. The condition that a span is empty needs no read.
//
// Each watch has a gRPC stream of its own, and keeps a hash for each key of its span. It reads the whole span whenever it
// connects, to notice a replaced cluster. A watch leaves a server that has no leader, or that stays silent although the cluster changes.
// The time of that read grows with the square of the span, because etcd counts the remaining keys for each page. It is about 0.1 s for
// 20,000 keys, and 4 s for 200,000.
//
// An idle watch sends two linearizable reads in each Config.Timeout, and kv/catalog and kv/config send more. A catalog with 200 cached
// names sends about 240 reads a second.
//
// With a password, clientv3 logs in for each watch and each waiter of a lock. A login costs a server about 65 ms of CPU time at the
// default --bcrypt-cost, so a Replica opens only about 15 watches a second. Prefer client certificates, which need no login.
package etcd

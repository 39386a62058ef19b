// Package kv is a replicated key-value store for coordination, with revisions, watches, leases and compare-and-act
// transactions.
//
// Use it for data on which processes must agree: configuration, registries of services, locks, elections, small metadata. All
// keys are in the memory of every replica, and every write goes through its log. So data of many gigabytes, or writes that
// need no order among them, belong elsewhere. A [Client] also works on an etcd cluster: see [Backend].
//
// The shortest way to a running store is [github.com/coterie-go/coterie/consensus/embed.Start]. To build the node yourself,
// give a [Store] to each replica, and use it through a [Client]:
//
//	store, err := kv.New(kv.Config{})
//	node, err := raft.Start(raft.Config{ID: "a", Voters: voters, Dir: dir, StateMachine: store})
//	client, err := kv.NewClient(kv.ClientConfig{Replica: kv.Watchable(node, store)})
//	revision, err := client.Put(ctx, "greeting", []byte("hello"))
//
// A Store is a state machine for any [coterie.Replica]. With [Watchable], the client needs no connection and hears of changes
// at once. A process without a node reaches the replicas by [consensus.Serve] and [consensus.Dial]:
//
//	consensus.Serve(server, kv.Watchable(node, store)) // beside each node; server is an rpc.Server
//
//	cluster, err := consensus.Dial(ctx, consensus.ClientConfig{Addrs: addrs})
//	remote, err := kv.NewClient(kv.ClientConfig{Replica: cluster})
//
// Across machines, both sides need TLS or Insecure. To give callers rights to some keys only, wrap the served replica by [Guard].
//
// The store has about the subset of etcd and ZooKeeper that their recipes use, including ephemeral and sequential keys.
// Package [github.com/coterie-go/coterie/lock/leased] is built on it.
//
// Every change makes a revision, a number that grows by one. A [Txn] changes any number of keys at one revision, under
// conditions. The newest revisions are remembered, within bounds: keys can be read as they were, a span can be rolled back,
// and a watch can begin in the past.
//
// # Guarantees, beside the guarantees of the Replica
//
//   - Transactions are serializable in the order of their revisions, and linearizable, as reads are. [Config].Validate sees
//     each and may reject it.
//   - A Client on a [consensus.Replica] writes exactly once, however its tries fare.
//   - A watch yields every change from its revision on, in order, once, across failovers and restarts. If a change is
//     forgotten before the watch has seen it, the watch ends with [ErrCompacted]. A watch whose keys do not change stays up
//     to date beside any number of other changes, and costs them nothing.
//   - A watch yields whole revisions: no error ends it inside a transaction. See [Client.Watch] for the memory that this takes.
//   - A watch never continues in another history. If the store is replaced, the watch ends with [ErrReplaced] or
//     ErrCompacted.
//   - A lease ends when the log's clock has passed its TTL since the last renewal, at one place in the log. Its keys go with
//     it, and no renewal brings it back. No other clock decides, also on an idle log. [Config].LeaseGrace delays that end after an outage.
//   - After a restore from a backup no id of a lease is given again.
//   - A command that is malformed, over a bound or rejected changes nothing.
//
// The owner of a lease cannot see the log's clock. It counts by its own clocks, and gives up early ([Lease]). That is safe
// while clocks keep within [LeaseConfig].Drift.
//
// # Costs
//
// A command takes time for each key that it writes. To delete many keys takes as long as to delete a few: a million keys
// with one prefix are gone in less than 50 ms. The same holds for the end of a lease with a million keys, if no other keys
// are between them. These commands take time for each key that they touch:
//   - a Rollback that writes keys again;
//   - a deletion in a store with [Config].Validate;
//   - the end of a lease whose keys alternate with others, and the end of many leases at one time.
//
// A read or a Rollback at an old revision also pays for the later changes, if they have touched its span. Writes wait for it.
// With 64 MiB of small changes in the history, one key takes about 0.3 ms, and a count or a short page up to 2 ms. With 10,000
// changes they take a tenth of that. The time grows with [Config].HistoryBytes, and each act of a Txn pays it. So read old revisions
// in large pages.
//
// # Memory
//
// A key takes about 50 bytes of heap beside its name and value, and 30 more each for a lease and for a change in the history. The
// live heap stays within twice the sum of [Config].MaxBytes and [Config].HistoryBytes, plus 16 MiB. It is usually close to that sum
// when both limits are reached. An overwritten or deleted value is released when its change leaves the history.
// These are outside of the limits:
//   - keys that were deleted 256 or more at once, about MaxBytes at most: slow watches get them until the first write a minute later;
//   - the names of the keys whose deletions the last two large compactions have dropped;
//   - the backup of a restore in progress;
//   - leases, about 250 bytes each;
//   - the old values that a [View], a snapshot in progress or a backup keeps alive;
//   - the log of the Replica;
//   - garbage, which doubles the heap with the default GOGC.
//
// # Backups
//
// A Client is a source and a target of package [backup]: see [Client.Freeze] and [Client.Restore].
//
// # A replaced store
//
// Clients need no restart after a restore, or after the cluster has started again with empty data directories.
// [consensus.Dial] says how they tell that from a wrong address.
//   - [Client.Watch] and [Client.WatchAfter] end with [ErrReplaced], or with [ErrCompacted] after a restore from a backup. Read
//     the keys again.
//   - A [Lease] and its locks are lost at the next renewal, unless the backup has the lease. Until then a lock can have two
//     holders. So keep clients away from the new store for the longest TTL.
//
// # Faults
//
// The Replica says which faults of nodes, disks and networks it survives. A leader whose wall clock is ahead ends leases early.
// After that clock was corrected, leases end at most a fifteenth of their TTL and one second late.
package kv

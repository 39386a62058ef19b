// Package leased is a lock service on a replicated store (consensus/kv): mutexes, read-write locks, semaphores and
// leader election. Waiters are served in the order in which they came.
//
// Use it in a system that has a cluster of three or five replicas, or can afford one. It is the only Locker of this
// library that continues after any crash without waiting for the crashed node. Where few nodes compete and there is no
// replicated log, see lock/centralized. Where the state itself can be kept in consensus/kv, a transaction
// needs no lock.
//
// A process uses it through a [Client]. For a cluster of coterie serve, or of [github.com/coterie-go/coterie/consensus/embed]:
//
//	cluster, err := embed.Dial(ctx, embed.ClientConfig{Peers: peers}) // the addresses in -peers, not the HTTP addresses
//	locks, err := leased.New(leased.Config{Replica: cluster.Replica()})
//	err = locks.Do(ctx, "report", func(ctx context.Context, token uint64) error { return write(ctx, token) })
//
// For an etcd cluster, use the module github.com/coterie-go/coterie/consensus/kv/etcd:
//
//	replica, err := etcd.New(etcd.Config{Client: client}) // a *clientv3.Client with a keep-alive
//	locks, err := leased.New(leased.Config{Replica: replica})
//
// If you run a kv.Store on Raft or Paxos yourself, pass the local node, or the result of consensus.Dial.
//
// # Guarantees
//
//   - As long as clocks keep within Config.Drift, no two holders believe at once that they hold conflicting locks.
//     Beyond Drift the tokens distinguish them: see lock.Fence.
//   - Tokens of a name strictly increase in the order of conflicting acquisitions, across failovers, restarts and
//     snapshots.
//   - Waiters of a name enter in the order in which their commands were decided. A reader does not overtake a waiting
//     writer. A waiter whose Client lost its lease is queued again, last.
//   - An Acquire that failed does not hold the lock and will not get it later: the Client removes its key. Retries
//     never acquire twice.
//   - A waiter enters as soon as the holders ahead have released or their TTL has passed. This needs a majority of
//     replicas that is up and connected, and a connected Client.
//
// Fault model: the replicas tolerate the faults of their consensus protocol. Clients may crash, pause, and be cut off.
// If a replica's clock runs ahead of the others by more than Config.Drift, leases end before their holders know. If it
// runs behind, the leases of dead holders last longer.
//
// If the store loses data, an old holder notices that only at its next renewal, and a waiter may enter earlier. A restore
// keeps only the leases of its backup. To rule out two holders, keep clients away from the new store for the longest TTL.
// In an empty store the tokens also begin again.
//
// # Costs
//
// The time of an acquisition has three parts:
//
//	network   the command's time at the client, less its time at the leader
//	commit    the command's time at the leader: replicate, fsync and apply
//	queue     the rest of Acquire: the wait for earlier holders, and the Client's own work
//
// benchmarks/RESULTS.md has their means, in the rows client=tcp of the lock benchmark. There the callers share one lock and release
// it at once. The Client uses loopback TCP, and three replicas share one process and one disk.
//
// On a real network, add a round trip to the leader to "network", and a round trip between replicas to "commit".
// Each caller ahead adds its holding time and one hand-over to "queue". A hand-over costs about "network" plus "commit".
//
// # How it works
//
// Each acquisition is one sequential, ephemeral key in the folder of its name. The holder is the process with no
// conflicting key ahead of its own (Hunt et al., "ZooKeeper: Wait-free coordination for Internet-scale systems", USENIX
// ATC 2010, §2.4).
//
// Acquire is one command of the log, and so is Release. The release itself makes the next waiter the holder, and that
// waiter's replica notifies it. So a hand-over costs one commit and wakes one waiter, however long the queue is. The
// key belongs to a lease of the store that the Client keeps alive, one for each TTL in use, and is removed with the
// lease. The fencing token is the revision that created the key.
package leased

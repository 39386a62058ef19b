// Package leased is a lock service on a replicated key-value store: mutexes, read-write locks, semaphores and leader
// election.
//
// Use it if you have a cluster of three or five replicas, or can afford one. It is the only Locker in this library that
// continues after any crash without waiting for the crashed node. For a few nodes without a replicated log, see
// lock/centralized. If the state itself fits in consensus/kv, use a transaction instead of a lock.
//
// This code also imports [github.com/coterie-go/coterie/lock] and [github.com/coterie-go/coterie/consensus/embed]. Error
// checks are omitted:
//
//	node, err := embed.Start(embed.Config{Dir: dir}) // a single-node store, with its data in dir
//	defer node.Shutdown(ctx)
//	locks, err := leased.New(leased.Config{Replica: node.Replica()})
//	defer locks.Close()
//
//	err = locks.Do(ctx, "report", func(ctx context.Context, token uint64) error {
//		fmt.Println("locked with fencing token", token)
//		return ctx.Err() // ctx is cancelled if the lease may be lost
//	})
//
//	// Or hold the lease yourself. The Client renews it in the background.
//	lease, err := locks.Acquire(ctx, "report", lock.Options{TTL: 30 * time.Second})
//	fmt.Println("locked with fencing token", lease.Token()) // stop working when <-lease.Lost() returns
//	err = lease.Release(ctx)
//
// # Tasks
//
//   - Fail instead of waiting: [Client.TryAcquire] is called like [Client.Acquire], and returns an error that wraps
//     [lock.ErrBusy].
//   - Take a read lock or a semaphore: set Mode to [lock.Shared], or set Limit, in [lock.Options].
//   - Reject writes from a previous holder: create a fence at the resource with [lock.NewFence](lock.FenceConfig{}),
//     which also returns an error. [lock.Fence.Guard](name, token, write) calls write, a func() error, or fails with
//     [lock.ErrStale].
//   - Elect a leader: [Client.Lead], or [Client.Campaign] and [Leadership.Resign]. [Client.Observe] reports the current
//     leader.
//   - Use a remote cluster of embed nodes or of coterie serve: call [github.com/coterie-go/coterie/consensus/embed.Dial],
//     and pass the client's Replica(). Its Peers are the addresses in -peers, not the HTTP addresses.
//   - Use etcd: pass the result of etcd.New, from the module [github.com/coterie-go/coterie/consensus/kv/etcd]. Enable
//     keep-alive on the etcd client.
//   - Use your own [kv.Store] on Raft or Paxos: pass [kv.Watchable](node, store), or the result of
//     [github.com/coterie-go/coterie/consensus.Dial].
//
// # Guarantees
//
//   - While clocks stay within Config.Drift, no two holders believe at the same time that they hold conflicting locks.
//     Beyond Drift the fencing tokens distinguish them: see [lock.Fence].
//   - Tokens of a name strictly increase in the order of conflicting acquisitions, across failovers, restarts and
//     snapshots.
//   - Waiters get a lock first come, first served, in the order in which their commands were committed. A reader does not
//     overtake a waiting writer. A waiter whose Client lost its lease goes to the back of the queue.
//   - An Acquire that failed does not hold the lock and will not get it later: the Client removes its key. Retries
//     never acquire twice.
//   - A waiter gets the lock as soon as the holders ahead have released it or their TTL has expired. This needs a
//     connected majority of the replicas, and a connected Client.
//
// Fault model: the replicas tolerate the faults of their consensus protocol. Clients may crash, pause, and be
// partitioned. If a replica's clock runs ahead of the others by more than Config.Drift, leases expire before their
// holders know. If it runs behind, the leases of dead holders last longer.
//
// If the store loses data, an old holder notices that only at its next renewal, and a waiter may get the lock earlier. A
// restore keeps only the leases in its backup. To rule out two holders, keep clients away from the new store for the
// longest TTL. In an empty store the tokens also start over.
//
// # Costs
//
// The latency of an acquisition has three parts:
//
//	network   the command's time at the client, minus its time at the leader
//	commit    the command's time at the leader: replicate, fsync and apply
//	queue     the rest of Acquire: the wait for earlier holders, and the Client's own work
//
// benchmarks/RESULTS.md has their means, in the rows client=tcp of the lock benchmark. There the callers share one lock and release
// it at once. The Client uses loopback TCP, and three replicas share one process and one disk.
//
// On a real network, add a round trip to the leader to "network", and a round trip between replicas to "commit".
// Each caller ahead adds its holding time and one handover to "queue". A handover costs about "network" plus "commit".
//
// # How it works
//
// Each acquisition is one sequential, ephemeral key under the lock's prefix. The holder is the process with no
// conflicting key ahead of its own (Hunt et al., "ZooKeeper: Wait-free coordination for Internet-scale systems", USENIX
// ATC 2010, §2.4).
//
// Acquire is one command of the log, and so is Release. The release itself makes the next waiter the holder, and that
// waiter's replica notifies it. So a handover costs one commit and wakes one waiter, however long the queue is. The
// key belongs to a lease of the store that the Client keeps alive, one for each TTL in use, and is removed with the
// lease. An unused lease ends: see [Client]. The fencing token is the revision that created the key.
package leased

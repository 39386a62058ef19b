// Package lock defines distributed locks: a [Locker] grants a [Lease] with a fencing token, and a [Fence] at the resource
// rejects stale tokens.
//
// Use it when only one process at a time may work on an external resource. If a stale write would do harm, guard the data
// with a Fence too: no lock service can prevent such a write alone.
//
// The usual Locker is [github.com/coterie-go/coterie/lock/leased], here on a store from
// [github.com/coterie-go/coterie/consensus/embed]. Error checks are omitted:
//
//	node, err := embed.Start(embed.Config{Dir: dir}) // a single-node store, with its data in dir
//	defer node.Shutdown(ctx)
//	locks, err := leased.New(leased.Config{Replica: node.Replica()})
//	defer locks.Close()
//	fence, err := lock.NewFence(lock.FenceConfig{}) // in the process that owns the data
//
//	err = lock.Do(ctx, locks, "report", lock.Options{}, func(ctx context.Context, token uint64) error {
//		// Guard returns lock.ErrStale instead of writing if it has seen a larger token.
//		return fence.Guard("report", token, func() error {
//			fmt.Println("write with token", token)
//			return ctx.Err() // ctx is cancelled if the lease may be lost
//		})
//	})
//
// Often no lock is needed. If all the state fits into a replicated state machine, let the machine decide
// ([github.com/coterie-go/coterie/consensus/kv] has compare-and-act transactions). If copies may diverge for a while, see
// [github.com/coterie-go/coterie/crdt]. Within one process use a [sync.Mutex].
//
// # Tasks
//
//   - Run a function under a lock: [Do].
//   - Hold a lock yourself: a [Locker] has Acquire(ctx, name, options), which returns a [*Lease] and an error. Pass
//     [Lease.Token] with each write, stop when the channel from [Lease.Lost] is closed, and call [Lease.Release] with a
//     context.
//   - Fail instead of waiting: TryAcquire takes the same arguments, and returns [ErrBusy].
//   - Set a TTL, or take a read lock or a semaphore: the fields TTL, Mode and Limit of [Options].
//   - Reject writes from a previous holder: [Fence.Guard]. Test its error for [ErrStale] with [errors.Is].
//   - Lock and fence in an SQL database that several instances write to: [github.com/coterie-go/coterie/lock/sqllock].
//   - Keep a Fence's tokens across restarts: set Journal in [FenceConfig], for example to a
//     [github.com/coterie-go/coterie/replication/wal.Log].
//   - Implement a Locker: [NewLease].
//
// # Guarantees
//
// The service grants a lock to one holder at a time, by the service's clock. The holder measures the lease by its own
// clocks. It treats the lease as lost ([Lease.Lost]) earlier than the service does, and needs no message for that. This
// is safe as long as clocks run at about the same speed. Each Locker has a parameter for the permitted drift.
//
// A lease does not protect against these faults:
//
//   - A process is paused for longer than its lease right after it checked the lease: by its garbage collector, by a
//     hypervisor, by SIGSTOP. It wakes up and writes as if it still held the lock.
//   - The network delays a packet that was sent in time.
//   - A clock jumps or runs at a wrong speed, and ends the lease for one side only.
//
// In each case two holders act at once, with any lock service (Kleppmann, "How to do distributed locking", 2016;
// Jepsen, etcd 3.4.3, 2020). Only the resource can distinguish them. Each Lease has a token that is larger than every
// earlier holder's token for the same name. The resource rejects a token lower than the largest it has seen. [Fence]
// implements this check.
//
// # Choosing a Locker
//
// n is the number of nodes, and K is Maekawa's quorum size (about the square root of n). Messages are per acquisition,
// without faults. The delay is from one holder's release to the next holder's acquisition, in message delays.
//
//	package           messages              delay      faults tolerated
//	lock/leased       1 commit each way     1 commit   a minority of the replicas; any crash of a holder, after its TTL
//	lock/sqllock      1 or 2 SQL commits    one poll   a restart of the database; a holder's crash, after its TTL and its checked transactions
//	lock/sharded      as its primaries      the same   as its primaries; the names are spread over several Lockers
//	lock/centralized  0 or 3                2          any that leave a majority, after a pause; or none, as configured
//	lock/ricart       2(n-1); 0 with Keep   1          none: a crash of any node blocks until it is back
//	lock/maekawa      3(K-1) to 5(K-1)      2          none in the node's own quorum
//	lock/tokenring    0, 1 or 2 to 2(n-1)   up to n-1  a lost token and dead members, by regeneration
//	lock/suzuki       0 or n                1          a lost token and crashed nodes, by regeneration by a majority
//
// Use [github.com/coterie-go/coterie/lock/leased] on a replicated store, or [github.com/coterie-go/coterie/lock/sqllock]
// on PostgreSQL, MySQL or MariaDB. Only these two stay available after a holder's crash and still ensure mutual exclusion,
// as long as clock drift is bounded. With sqllock, two more limits apply:
//   - A failover to an asynchronous standby can give a lock two holders, for less than one TTL.
//   - The database must first end the transactions of a lost machine, which can take hours:
//     see [github.com/coterie-go/coterie/lock/sqllock.Client.Check].
//
// The other packages need neither a replicated log nor a database.
// Their comments say which faults block them, and when two nodes may hold a lock at once.
//
// # Locks for study
//
// The packages [github.com/coterie-go/coterie/lock/ricart], [github.com/coterie-go/coterie/lock/maekawa],
// [github.com/coterie-go/coterie/lock/tokenring] and [github.com/coterie-go/coterie/lock/suzuki] are for study, because of
// these limits:
//
//   - A node that can send but not receive can block the lock for the other nodes too.
//   - A node that is down blocks ricart for all nodes, and maekawa for the nodes whose quorum contains it.
//   - One broken link blocks ricart and maekawa for other nodes too. It delays each round of tokenring by a timeout.
//   - Suzuki does not replace a lost token while each caller waits for less than its Config.Lost.
//   - On slow links, TryAcquire can report a free lock as busy.
//   - The nodes do not detect an outdated journal, another node's journal, or messages from another group. Tokens can
//     then decrease.
//   - A node with different Peers may get no clear error. Its calls can block forever, or tokens can decrease.
//
// # Papers
//
// Leases are from Gray and Cheriton, "Leases", SOSP 1989. Fencing tokens are the sequencers of Burrows, "The Chubby
// lock service", OSDI 2006, §2.4.
package lock

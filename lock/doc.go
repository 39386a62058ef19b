// Package lock defines distributed mutual exclusion: a [Locker] gives a [Lease], a Lease has a fencing token, and a
// [Fence] at the resource refuses old tokens.
//
// Use it where only one process at a time may do some work outside of a process. Where a stale write would do harm,
// guard the written data by a Fence too: no lock service can do that alone.
//
// Begin with [github.com/coterie-go/coterie/lock/leased.New], which keeps locks in a replicated store. [Do] runs a function
// under a lock of any Locker:
//
//	locks, err := leased.New(leased.Config{Replica: node.Replica()}) // node is an embed.Node
//	err = lock.Do(ctx, locks, "report", lock.Options{}, func(ctx context.Context, token uint64) error {
//		return write(ctx, token) // ctx ends when the lease may be lost
//	})
//
// Often no lock is needed. If all the state fits into a replicated state machine, let the machine decide
// ([github.com/coterie-go/coterie/consensus/kv] has compare-and-act transactions). If copies may diverge for a while, see
// [github.com/coterie-go/coterie/crdt]. Within one process use a [sync.Mutex].
//
// # Which one
//
// n is the number of nodes, and K the size of a quorum of Maekawa (about the square root of n). Messages are per entry,
// without faults; the delay is between the exit of one holder and the entry of the next, in message delays.
//
//	package           messages              delay      faults survived
//	lock/leased       1 commit each way     1 commit   a minority of the replicas; any crash of a holder, after its TTL
//	lock/sharded      as its primaries      the same   as its primaries; the names are spread over several Lockers
//	lock/centralized  0 or 3                2          any that leave a majority, after a pause; or none, as configured
//	lock/ricart       2(n-1); 0 with Keep   1          none: a crash of any node blocks until it is back
//	lock/maekawa      3(K-1) to 5(K-1)      2          none in one's own quorum
//	lock/tokenring    0, 1 or 2 to 2(n-1)   up to n-1  a lost token and dead members, by regeneration
//	lock/suzuki       0 or n                1          a lost token and crashed nodes, by regeneration by a majority
//
// Take [github.com/coterie-go/coterie/lock/leased] unless there is a reason not to. Only lock/leased continues after a crash
// and still keeps holders apart, as long as clocks do. The other packages need no replicated log. Their comments say exactly
// which faults block them, and when two nodes may hold a name at once.
//
// # Locks for study
//
// The packages [github.com/coterie-go/coterie/lock/ricart], [github.com/coterie-go/coterie/lock/maekawa],
// [github.com/coterie-go/coterie/lock/tokenring] and [github.com/coterie-go/coterie/lock/suzuki] are for study, because of
// these limits:
//
//   - A node that can send but not receive can block the lock for the other nodes too.
//   - A node that is down blocks ricart for all nodes, and maekawa for the nodes whose quorum contains it.
//   - One broken link blocks ricart and maekawa for other nodes too. It delays each round of tokenring by a time-out.
//   - Suzuki does not replace a lost token while each caller waits for less than its Config.Lost.
//   - On slow links, TryAcquire can call a free name busy.
//   - The nodes do not recognise an older or a foreign journal, or the messages of another group. Tokens can then go back.
//   - A node with other Peers may get no clear refusal. Its calls can wait for ever, or tokens can go back.
//
// # What a lease promises
//
// The service gives a name to one holder at a time, by the service's clock. The holder measures the lease by its own clocks.
// It treats the lease as lost ([Lease.Lost]) earlier than the service does, and needs no message for that. This is safe as
// long as clocks run at about the same speed. Each Locker has a parameter for the permitted difference.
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
// earlier holder's token for the same name. The resource refuses a token lower than the largest it has seen. [Fence]
// implements this check.
//
// # Papers
//
// Leases are from Gray and Cheriton, "Leases", SOSP 1989. Fencing tokens are the sequencers of Burrows, "The Chubby
// lock service", OSDI 2006, §2.4.
package lock

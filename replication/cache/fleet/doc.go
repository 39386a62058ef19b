// Package fleet is one cache over many processes, whose copies stay coherent.
//
// A hash ring names a home for each key. Only the home loads and writes the key, and hot keys get copies at their readers.
// Use it when no process may serve an old value after a write, or when the database should see each miss only once.
// For one process use [github.com/coterie-go/coterie/replication/cache]. A fleet is not a store: any value can be evicted.
//
//	Coherence   a Get returns               a write costs                      needs
//	Invalidate  the newest value            2 messages, and 2 for each sharer  a Master
//	Update      the newest value            2 messages, and 4 for each sharer  a Master
//	Timed       a value of at most TTL ago  2 messages                         a list of live nodes
//
// # Guarantees
//
// These hold under Invalidate and Update, while each clock stays within Config.ClockDrift. Messages may be lost, repeated
// and reordered, and processes may crash or pause. A Get that falls back is exempt.
//
//   - With Config.Store, Get and Set are linearizable for each key.
//   - A home cancels a running Store before the key moves, also if the home is cut off. While the next home hears from
//     the old home, it also waits until that Store has returned.
//   - After Delete, DeleteTag or Clear has returned, no later Get returns an older value. So a program may write to its
//     database and then call Delete.
//   - One load answers all readers of a key, also after its home has died.
//   - A dead sharer delays a write by one lease at most.
//   - Two nodes with different node lists never wait for each other. This also holds under Timed.
//
// # Waiting
//
// Invalidate and Update prefer waiting to an old value, so give each call a deadline.
//
//   - A home that is new to a key waits one lease before its first write, also after Start. It loads as soon as all nodes
//     know the new list.
//   - The keys of a crashed home wait about two leases: until the master removes the node, and until its term has surely
//     ended.
//   - Gets that reach the home during a write wait for that write. If it fails, their load goes before the next write.
//   - Without the master, all terms end within one lease, running Stores are cancelled, and all calls wait. The values
//     stay in memory. Choose a Lease longer than an election of the master.
//     An outage of the master can thus fail a running Set.
//   - DeleteTag and Clear repeat until all nodes answer within half a lease. Choose a Lease of several round trips.
//   - A node that reaches the master stays in the list. Nodes that cannot reach it wait for its keys.
//
// # Falling back
//
// With Config.FallbackAfter, a Get does not wait for an unreachable home or master. Writes and Prefetch still wait.
//
//   - The Get returns a value from memory that was the newest one at most Config.Stale ago. So it may miss a write.
//   - Without such a value the node calls Config.Load itself, once for concurrent Gets, and keeps nothing. The database
//     must handle these loads.
//   - Only the first Gets wait for FallbackAfter. Later Gets for that home fall back at once, until the home answers.
//   - A slow Load or Store at a reachable home causes no fallback.
//
// # Limits and costs
//
//   - A fleet has at most 256 nodes. Each node sends the master four proposals in each lease.
//   - A key or tag has at most 4 KiB, an encoded value 4 MiB and 32 tags. More is coterie.ErrTooLarge.
//   - A node has at most 16,384 open calls with 64 MiB. More is coterie.ErrOverloaded. The calls of a slow key count
//     against other keys with a sixteenth of that limit, up to a total of twice the limit.
//   - The directory takes up to a quarter of MaxBytes more, or 1 MiB. While it is full, readers get no new copies.
//   - A hit takes one lock and decodes the value. A copy renews its lease by version, without the value.
//   - A value over 512 bytes crosses a link once for all concurrent Gets of a node, and once for a Set. It travels again
//     only if a later, small message finds it missing, or if a Set finds 64 MiB of requests waiting at its home.
//   - Such values have a window of 4 MiB in flight to each peer, and of 16 MiB from all peers together. Each peer may send
//     at least one value. A link thus carries about one window in a round trip. Values up to 32 KiB have a second window,
//     so they pass the larger values.
//   - Replies that wait for a window take up to MaxBytes more, or 128 MiB, and half of that for one window. Beyond that
//     the readers ask again, and the home may load again.
//   - A node may decline to keep a large loaded value, as the default policy of package cache does.
//   - Each change of the node list removes all copies, and the values whose home has changed. A node removes all its
//     values if it has missed another node's whole stay, and that node may have written.
//   - After a failed renewal, a home starts no load of that stale value for a pause. It doubles from 100 ms to 10 s.
//   - Update stops refreshing a copy after 8 writes without a hit.
//   - A Store may reach the database after a newer Set if it ignores its context, if its process pauses, or if the database
//     completes a cancelled write. Only a check in the database, such as a version in the row, stops that Store.
//   - Under Timed, two homes may store one key at once, and a home that restarts during a Set may store the value twice.
//
// The directory follows Censier and Feautrier, "A New Solution to Coherence Problems in Multicache Systems", 1978. The
// leases follow Gray and Cheriton, "Leases: An Efficient Fault-Tolerant Mechanism for Distributed File Cache Consistency",
// 1989.
package fleet

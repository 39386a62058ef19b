// Package cache is a concurrent cache for one process, with loading, expiry, tags and writes to a store.
//
// Use it in front of a database or another slow source. If several processes must agree on the values, use
// [github.com/coterie-go/coterie/replication/cache/fleet]. The cache lives in memory and answers no queries.
//
// # Guarantees
//
//   - One load runs for each key at a time. Its error or panic reaches all waiters, and the next Get loads again.
//   - After a failed renewal, Gets of a stale value start no load for a pause. It doubles from 100 ms to 10 s, with jitter.
//   - A load has its own context, which ends when no caller waits any more, or after Config.LoadTimeout.
//   - A load that began before a Set, Delete or DeleteTag never stores its value afterwards. A later Get does not take
//     that value: it begins a new load as soon as the old load has returned.
//   - A Get after a Set sees that value or a newer one, unless the entry was evicted. No Set is dropped.
//   - The entries stay within the capacity. "Not found" entries take at most a tenth of it.
//   - Expired entries free their memory without a Get, after about 100 ms.
//
// # Writing behind
//
// [Behind] acknowledges a write before the store has it. Such a write is dirty, and Get sees it whatever the policy evicts.
// A crash loses at most MaxDirty writes, made within one MaxDelay. With a Journal it loses none. The store gets the writes
// of a key in order, and a batch contains only the newest of them.
//
// # Another store for the values
//
// With [Config.Local], another cache holds and evicts the values. The benchmarks have an [adapter for otter]. Cache still
// loads, and keeps the times and tags of up to twice as many keys as that store holds. MaxEntries or MaxBytes then bounds
// only the "not found" entries. Without both, the size of that store counts, and at least 100.
//
// # Limits and costs
//
//   - A hit never waits and does not allocate. Writes and loads share one lock for their bookkeeping.
//   - The policy sees only a sample of the hits under contention, and after 1,024 hits without a write.
//   - An entry with a string key takes about 105 bytes beside its content, and 16 more if it expires. The default policy
//     takes 9 more once it evicts. The capacity does not count these bytes, tags or dependencies.
//   - An entry of 4 GiB or more is not kept. The default policy keeps a large loaded value only if it is requested more
//     often than the entries that it would displace. Large is over 1% of MaxBytes and twice the mean size. A Set always enters.
//   - Dirty values that the policy has evicted take up to MaxBytes more.
//   - The Journal syncs once for each write, of at most 8 MiB.
//   - An evicted entry that has tags or dependencies takes its own dependents with it.
//   - Changes of other keys and tags discard no load. Only if over 262,144 different tags change during one load, a value
//     with tags is not kept. The same holds for keys and a value with dependencies.
//   - Times follow the monotonic clock, which may stand still while the machine is suspended.
//
// The default policy is from Einziger, Friedman and Manes, "TinyLFU: A Highly Efficient Cache Admission Policy", 2017.
// Here the frequencies fade more slowly and omit hits in the window, and an entry that wins a comparison moves up. To follow
// moving keys it adds the admission rule of Jiang and Zhang, "LIRS: An Efficient Low Inter-reference Recency Set Replacement
// Policy to Improve Buffer Cache Performance", 2002. The returns of evicted keys also size the window.
//
// [adapter for otter]: https://github.com/coterie-go/coterie/blob/main/benchmarks/cache_otter_test.go
package cache

// Package hashring assigns keys to nodes so that few keys move when nodes join or leave.
//
// Use it to find the server of a key, a shard, a session or a cache entry without a directory. All processes that know
// the same nodes get the same answer. Do not use it in these cases:
//   - The placement depends on something other than a hash, such as locality or free space.
//   - There are few keys, and a consensus group can keep a directory of them.
//
// [New] returns a [Table], the right scheme for most uses:
//
//	table, err := hashring.New(hashring.Config[string]{}, "paris", "lima", "tokyo")
//	owner := table.Locate("user:1001")      // tokyo
//	copies := table.LocateN("user:1001", 2) // tokyo and paris
//
// # Which package?
//
//	need                                           take
//	a service that places keys by hash             Table
//	a service with ordered scans, or with regions  hashring/shard: ranges or a list, which split, merge and move
//	a server for each call                         hashring/balance
//	lookups among nodes that know few others       hashring/dht, for study: Chord, Kademlia, Pastry and CAN
//
// # Which scheme?
//
// All schemes implement [Locator]:
//
//	scheme      lookup, 100 nodes   memory a node    peak to mean of 100   moves beside the node's own   depends on  paper
//	Table       1.1x hash%N         11-14 B/part.    1.06                  none                          the set     Thaler and Ravishankar 1998
//	Ring        4x                  2.4 kB           1.20 (V=256)          none                          the set     Karger et al. 1997
//	Rendezvous  11x, O(N)           100 B            1.03                  none                          the set     Thaler and Ravishankar 1998
//	Maglev      1.05x               4 B/entry        1.03                  about 1% of keys              the set     Eisenbud et al. 2016
//	Anchor      1.3x                100 B            1.03                  none                          the history Mendelson et al. 2020
//	Jump        6x, O(log N)        80 B             1.03                  none; removes the last only   the history Lamping and Veach 2014
//
// (Measured on 2 cores, Go 1.26, 21-byte keys, one million of them; 1.03 is the noise of a million keys.)
//
//   - [Table] is the default. It needs one load for a lookup, and has weights and replicas that take over when the owner
//     leaves. Its partitions have numbers, so a store can hand them over one by one. Building it takes about 0.2 s, and less
//     with fewer [Config].Partitions. A change of one node among 100 or more takes a tenth of that time.
//   - [Ring] is for quick changes, or for thousands of nodes of widely different weight; raise [Config].VirtualNodes for
//     balance.
//   - [Rendezvous] is for a few nodes, or when memory is scarce.
//   - [Maglev] is for the most even shares, if a few other keys may move too.
//   - [Anchor] is for equal nodes that change often, if all processes see the changes in one order.
//   - [Jump] is for numbered shards, if shards are only added, or removed from the end.
//
// [Bounded] adds a limit on each node's load to any scheme. [Diff] lists the keys that move between two placements, and
// [DiffN] their copies. The encoded state of a scheme begins with a format byte. Processes can exchange it, so that schemes that
// depend on history agree.
//
// Keys are hashed with 64-bit xxHash, which has no secret key. So an attacker who can choose keys can choose many keys
// of one node. The placement of a node depends only on the hash of its name.
package hashring

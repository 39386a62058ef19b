// Package gossip replicates a CRDT among nodes over links that lose, duplicate and reorder messages.
//
// Use it for any type of package [github.com/coterie-go/coterie/crdt] and for text.Text. If you already have a causal
// broadcast, you do not need this package: broadcast each delta and merge it on delivery.
//
// Give each node its own empty value. Change the value only inside Update, returning the delta, and read it only inside
// View. Error checks are omitted:
//
//	network := transport.NewNetwork(transport.NetworkConfig{}) // in memory, shared by all nodes
//	var cart crdt.ORSet[string]
//	node, err := gossip.Start(gossip.Config{
//		ID:        "a",
//		Group:     "carts",               // the same on all nodes
//		Peers:     []coterie.NodeID{"b"}, // all other nodes; start "b" in the same way
//		State:     gossip.State(&cart),
//		Transport: network.Join("a"),
//		Journal:   new(host.MemoryJournal),
//	})
//	defer node.Close()
//
//	err = node.Update(ctx, func() (encoding.BinaryMarshaler, error) { return cart.Add("a", "milk"), nil })
//	err = node.View(ctx, func() { fmt.Println(cart.Contains("milk")) }) // true
//
// Update does not wait for the peers, so their View shows the change a little later. The code also imports [encoding],
// [github.com/coterie-go/coterie], [github.com/coterie-go/coterie/transport] and
// [github.com/coterie-go/coterie/transport/host]. In production, use [github.com/coterie-go/coterie/transport/tcp] as
// the transport and [github.com/coterie-go/coterie/replication/wal] as the journal.
//
// # Tasks
//
//   - React to remote changes: set [Config].Handle, a func(event any) that receives [Merged] events. It must not block
//     or call the Node.
//   - Check convergence: [Node.Metrics], with the fields Unacked and Agreed.
//   - Run on pods, or follow a membership group: set [Config].Dynamic and Group; see "Nodes that come and go".
//   - Wait for the peers' state: [Node.CatchUp]. Hand the state to a peer before stopping: [Node.Drain].
//   - Add a node to a fixed group: call [Node.Join] on every node. Then start the new node with all others in Config.Peers.
//   - Remove a node from a fixed group forever: call [Node.Evict] on one or more nodes. Its id cannot be
//     reused.
//   - Replace a node after data loss or [ErrOutdated]: add a node with a new id and an empty journal. Evict the old id.
//   - Find out why a node stopped: [Node.Done] and [Node.Err].
//
// # Nodes that come and go
//
// With Config.Dynamic a node needs no disk, and may restart under its old name or a new one:
//
//  1. Start the node, and join the membership group. The member's metadata names its values, and says that it does not serve yet.
//  2. Pass [Node.SetPeers] to [github.com/coterie-go/coterie/membership.FollowIf], for the members that have this value.
//     If all members always have it, Follow is enough.
//  3. Wait for [Node.CatchUp]. Then publish that the member serves, and report the process as ready.
//  4. Make all changes under the replica id [Node.Writer].
//  5. To stop, publish that the member serves no more, and let its calls end. Then call [Node.Drain], leave the group, and call Close.
//
// Give a hash ring only the members that serve. Do not filter the peers in that way: CatchUp without peers returns at once, with an
// empty state. Follow the ring after step 3, so that its first list has this member.
//
// Give CatchUp a deadline. Drain several values concurrently, and leave the group with a context of its own. After a rollback,
// the last member with a new value finds no peer for it.
//
// Both sides of a partition accept writes, and merge them afterwards. Without a journal, a crash loses the changes that
// no peer has received. The program examples/start/membership shows all steps.
//
// To switch a running group, restart its nodes one by one with Dynamic, each with its journal or under a new name.
// Remove all calls of Evict first. Nodes without Dynamic still need a Join for each new name. If the group has no
// Config.Group yet, set it in the same deploy, with Config.UnsafeAcceptUnnamed.
//
// # Guarantees
//
// A node sends each delta to every peer, and resends it until the peer acknowledges it. It also periodically compares
// digests with a random peer, and the two exchange the differences.
//
// Nodes that can reach each other, directly or through other nodes, converge to equal states (strong eventual
// consistency). A node's own changes are in its journal before any other node sees them.
//
// The deltas that one node makes between two starts are merged in order and without gaps. The deltas of different nodes
// are merged in any order. After a restart, new deltas leave at once. A peer that has missed earlier changes gets those
// by a comparison, so it may show the new changes first.
//
// Nodes may crash and restart with their journal. Messages may be lost, duplicated, delayed and reordered. Nodes are
// not Byzantine. They reject a node from another group. A fixed group without Config.Group trusts its first contact with each peer.
// At the first start of a fixed node, a wrong address can stop it with [ErrOutdated], if the other group has a member with the same ID.
//
// # Tombstones
//
//   - Counters, ORSet, EWFlag, MVRegister, and maps and records of them leave no tombstones. Prefer them on pods.
//   - RWSet, DWFlag and text.Text leave tombstones. A fixed group collects one when each member has it, or was evicted;
//     see [crdt.Stability]. A group with a dynamic node never collects them.
//   - The tombstones of an LWWMap or LWWSet are never collected. For keys that expire, see the example Sessions.
//
// # Past writers
//
// A counter or causal context keeps one entry for each replica id that has ever written: the id and a number. Each start
// of a dynamic node that writes adds an id. With pod names of 25 bytes, 1,000 starts add about 42 KB to the encoded state.
//
// Deltas, acknowledgements and comparisons of equal states do not carry these entries. A write allocates nothing for them. A dynamic
// node still scans them to check the replica id, which takes a few nanoseconds for each. These messages do carry the entries:
//   - A comparison of unequal states of a List, a BoundedCounter or a text.
//   - Such a comparison of any type with a causal context, in a fixed group.
//   - The reports for garbage collection in a fixed group, about once a second while its state changes.
//   - The messages of an unnamed node without Config.Dynamic to a peer that it has not heard from since its start.
//
// A type with a causal context also encodes its entries for each comparison after a change, about once in each
// Config.AntiEntropy. That time and memory grow with the past writers, although few bytes are sent.
//
// There are two ways to bound the entries:
//   - Give the nodes fixed names and journals, without Config.Dynamic.
//   - Use a new value and Node for each period, and keep only the totals of closed periods, as the example Periods does.
//
// # Limits
//
//   - Each node must have all others as peers. While the nodes disagree on the members, replication continues but
//     garbage collection pauses. [Metrics].Disagreeing shows this.
//   - A comparison after a change scans the whole state. For a large, busy state, raise Config.AntiEntropy.
//   - An absent node costs the others only the deltas that they store for it, up to Config.LogBytes.
//   - A lagging or new node gets the difference in chunks, so the state may have any size. A chunk has at most 64 KiB,
//     and must arrive within 300 times Config.Resend. If the transport returns [coterie.ErrTooLarge], a Node shrinks
//     its messages and chunks until they fit.
//   - After a start, a node must catch up with each peer once. Until then an undo in a text inserts plain copies; see
//     text.Text.Plain. Anchors at other nodes do not resolve to these copies, and another node's undo can duplicate
//     them.
//
// # Restoring a backup
//
// A dynamic node may run on any copy of its journal. Restore another node only if it has made no change since the backup.
// If in doubt, give it a new id: peers cannot detect every stale journal, and the states may silently diverge.
// [ErrOutdated] has the details.
//
// A restored node catches up when all its peers have responded, so evict dead peers. The backup may also lack a Join,
// so list all other current members in Config.Peers. A node without peers garbage-collects on its own, and a text then
// can no longer merge with the others.
//
// # Papers
//
//   - Almeida, Shoker and Baquero, "Delta State Replicated Data Types" (2018), Algorithm 2, for the deltas.
//   - Demers et al., "Epidemic Algorithms for Replicated Database Maintenance" (1987), for anti-entropy.
//   - Baquero, Almeida and Shoker, "Pure Operation-Based Replicated Data Types" (2017), §4, for stability.
package gossip

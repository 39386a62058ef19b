// Package leaderless replicates keys and values without a leader: any node takes any request, and a request succeeds
// when enough replicas have answered.
//
// Use it for keys that must be writable whatever fails. Their values should merge (a shopping cart, a set, any crdt:
// see [Config].Merge), or the application must be able to settle conflicts. Do not use it where an operation must see
// the one before it (counters, locks, unique names). For those use consensus/kv, or quorum/abd for plain linearizable
// registers.
//
// This starts a node for each of three IDs, writes concurrently, and resolves the conflict. Error checks are omitted.
//
//	network := transport.NewNetwork(transport.NetworkConfig{})
//	var nodes []*leaderless.Node
//	for _, id := range ids {
//		ring, err := hashring.New(hashring.Config[coterie.NodeID]{Partitions: 64}, ids...)
//		n, err := leaderless.Start(leaderless.Config{
//			ID: id, Ring: ring, Merge: merge, Transport: network.Join(id), Journal: new(host.MemoryJournal),
//		})
//		nodes = append(nodes, n) // Close it when you are done
//	}
//	a, b, c := nodes[0], nodes[1], nodes[2]
//	fmt.Println(a.Put(ctx, "cart", []byte("milk"), nil), b.Put(ctx, "cart", []byte("eggs"), nil))
//	both, _ := c.Get(ctx, "cart")                              // both.Siblings is a [][]byte with both values
//	_ = c.Put(ctx, "cart", []byte("milk, eggs"), both.Context) // replaces the values that Get returned
//
// Merge is optional, and nil here. It combines siblings: func(key string, a, b []byte) []byte. The in-memory storage is from
// package transport/host.
//
// The example OnDisk of package replication starts a node on a disk and a network. For session guarantees, such as
// read your writes, give a [Client] to package replication/session.
//
// To add or remove nodes while the store serves requests, call [Node.SetPlacement] in the steps that [Placement] lists.
// Its example grows a store from three nodes to five. Each node stores its placement, so a restart keeps it.
//
// # Guarantees
//
//   - An acknowledged write is on W disks.
//   - If R+W > N, a read returns every write that was acknowledged before the read began, or a write that replaced it.
//     It returns no value that an acknowledged write or delete had replaced before.
//   - Reads are not linearizable. A read during a write may return it, and the next read may miss it. A write that
//     failed with coterie.ErrUnknownOutcome may appear later. This is the regular register of Lamport (1986) with
//     siblings.
//   - A write is never lost to a concurrent write: both stay, as siblings or merged.
//   - When no faults occur for a while and all nodes are up, all replicas are equal.
//   - Deleted values stay deleted, within the limits that Deletion states.
//   - A hint is durable, and ends with exactly one [HintDelivered] or [HintExpired] event. If the process ends before
//     the event, there is none.
//   - With Config.Sloppy, writes succeed while any W nodes are up, and reads while any R nodes are. An acknowledged
//     write is then on some W disks. Reads return it once its hints are delivered. It is lost only with a HintExpired
//     whose Lost is set.
//
// With a W of 1, a single disk acknowledges a write. A write that only a rejected node had is lost when that node is
// rebuilt.
//
// # Fault model
//
//   - Nodes crash at any moment and come back with their journal. A node that lost its journal must come back under a
//     new name. Under its old name a Node with an empty journal or an older copy counts in no quorum, and stops with
//     coterie.ErrLostDisk. The peers miss a copy from the node's last run, such as the snapshot of a volume, and reads can
//     then miss writes. Just after Start, requests wait up to 1 s for the peers to recognise the journal.
//   - Nodes reject a node with another Config.N, and a node of another group. A Node that has met only such peers answers
//     each request with coterie.ErrNoQuorum.
//   - Once a member has run as a Node, do not run it as a Core alone: its peers would not recognise it.
//   - Messages are lost, repeated, delayed and reordered. A node drops a message that is older than a quarter of
//     Config.Grace, or was meant for an earlier start of the node.
//   - Nodes are not Byzantine.
//   - Wall clocks are read only at a start. If a clock was set back by more than a quarter of Grace while its node was
//     down, the node underestimates the age of its hints and of its latest rebuild. Only in this way can clocks bring back
//     deleted values.
//   - A node may be taken out of the ring while it is down. If it went down more than Grace ago, it must not be put in
//     again with its disk: use a new name. No node rejects a node that is missing from the ring, and it would hand over
//     values that were deleted meanwhile.
//
// # How it works
//
// A hashring.Table gives each key N replicas.
//
// A write comes with the context of the read that it follows, and replaces only the values that this read returned. One
// replica assigns the write its version. It saves the write and at the same time sends it to the other replicas. The
// write is acknowledged when W replicas have it on disk.
//
// A coordinator that is not a replica asks one replica for the version. It chooses a replica that has shown within
// Config.HintAfter that it hears the coordinator, and asks no other replica afterwards. If the replica stops or is cut
// off in this time, the outcome is unknown.
//
// A read asks all replicas and answers with the joined values of R of them. It then updates the replicas that were
// behind (read repair).
//
// If a replica does not answer a write, a replica that did stores a hint. It hands the key over when the other replica
// is back (hinted handoff).
//
// Every Config.SyncEvery, each pair of nodes compares the keys that both hold (anti-entropy, by package
// replication/merkle). This costs a few dozen bytes if nothing differs, else bytes in proportion to the difference.
//
// # Deletion
//
// A deleted key leaves a tombstone. Its replicas drop the tombstone after Config.Grace, once each other replica has the
// deletion or is rejected. Tombstones also stay while a node of the ring is known to have missed a change of the [Placement],
// and until Config.HintTTL after it has the change. Remove a dead node from the ring. Frequent restarts can delay the drop too.
//
// A node rejects a replica if no round of anti-entropy with it could be ended for a whole Grace, while recent rounds with
// most other nodes could. The Grace begins again when either node gets a new placement or is rebuilt.
// A rejected node serves no requests until it was emptied and filled again: see [Node.Rebuild]. If a rejecting peer hears of
// the rebuild more than half a Grace later, the node must be rebuilt again.
// Clocks decide when this happens, not whether it is correct, except as the fault model states.
//
// A node that was away for longer than Grace can still bring deleted keys back:
//   - It was taken out of the ring meanwhile: see the fault model.
//   - Its keys have moved meanwhile to a node that began with the new ring, without the steps of [Placement].
//   - It first reaches a peer that has joined, or was rebuilt, after the tombstones were dropped. That peer knows of no rejection.
//     So if you add or rebuild nodes while a rejected node is down, take the rejected node out of the ring, and never start its disk again.
//   - It is rebuilt from a replica that was just away for over a quarter of Grace, while it is cut off from another replica.
//     These keys return only until the next rounds of anti-entropy.
//
// # Space
//
//   - All keys are in memory and in the journal. The journal is kept at about twice the bytes of its live content, plus
//     1 MiB, by a little work with each write and without pauses.
//   - A key's versions have one entry for each replica that wrote the key. There is one more for each restart after
//     which a replica wrote the key before a round of anti-entropy had ended with the others.
//   - The tombstone of a deleted key takes its name and versions for the time of Grace.
//   - Each key is in N-1 Merkle trees.
//   - A Node fits its batches of messages to the limit of its transport, but does not divide a message. The transport
//     must carry 64 KiB, and one key with all its siblings. Otherwise the node logs a warning.
//
// # Papers
//
//   - DeCandia et al., "Dynamo: Amazon's Highly Available Key-value Store", SOSP 2007. Section numbers in this package
//     refer to it.
//   - Preguica et al. 2010, for dotted version vectors: siblings are exactly the values that no write has seen.
package leaderless

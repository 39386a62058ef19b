// Package gossip replicates a CRDT among nodes over links that lose, repeat and reorder messages. A node sends the
// delta of each change to every peer, and repeats it until the peer acknowledges it. At intervals it also compares
// digests with a random peer, and the two exchange the differences.
//
// Use it for any type of package crdt and for text.Text. If you already have a causal broadcast, you do not need this
// package: broadcast each delta and merge it on delivery.
//
// Give each node an empty value, and make every change through Update, which passes the delta to the node:
//
//	var cart crdt.ORSet[string]
//	node, err := gossip.Start(gossip.Config{
//		ID: "a", Peers: []coterie.NodeID{"b", "c"}, State: gossip.State(&cart), Transport: t, Journal: j,
//	})
//	err = node.Update(ctx, func() (encoding.BinaryMarshaler, error) { return cart.Add("a", "milk"), nil })
//	err = node.View(ctx, func() { fmt.Println(cart.Contains("milk")) })
//
// # Guarantees
//
// Nodes that can reach each other, directly or through other nodes, end with equal states (strong eventual
// consistency). The deltas of one node are merged in order and without gaps. The deltas of different nodes are merged
// in any order. A node's own changes are durable before any other node sees them. Tombstones are collected by the rule
// of causal stability in package crdt. The deletions of an LWWMap or LWWSet are never collected.
//
// A late or new node gets the difference in parts, so that the transport can carry a state of any size. A part has at
// most 64 KiB, and must arrive within 300 times Config.Resend. If the transport refuses a message with
// coterie.ErrTooLarge, a Node makes its messages and parts smaller until they fit. A peer with the first version of this
// package takes no parts. An absent node costs the others only the deltas that they store for it, up to Config.LogBytes.
//
// After its start a node must catch up with each peer once. Until then an undo in a text inserts plain copies; see
// text.Text.Plain. Anchors at other nodes do not lead to these copies, and another node's undo can double them.
//
// # Members
//
// Each node must have all others as peers. Join adds a node while the group runs, and Evict removes a node for ever.
// While the nodes disagree on the members, they continue to replicate but collect nothing. Metrics.Disagreeing shows
// this. The same holds while a node runs the first version of this package.
//   - To add a node, call [Node.Join] on every node. Then start the new node with all others in Config.Peers.
//   - To remove a node, call [Node.Evict] on one or more nodes. Its id is never used again.
//   - Restore a node from a backup only if the node has made no change since the backup. It catches up when all its
//     peers have answered, so evict dead peers.
//   - After any other loss of data, and after [ErrOutdated], add a node with a new id and an empty journal. Evict the old id.
//
// # Fault model
//
// Nodes crash and restart with their journal. Messages may be lost, repeated, delayed and reordered. Nodes are not
// Byzantine.
//
// Nodes remember each other's journals. They take no message from a node with an empty journal or an older copy. First all
// peers of that node must tell it how many of its changes they know. Then one of two things happens:
//   - The journal has all changes that this node has made. The node catches up. It may change the state at once, and no
//     change is lost, even if it depends on data that the others have collected.
//   - The journal lacks changes of this node. The node stops with [ErrOutdated], and must come back under a new id. Its changes
//     since the start have reached no peer.
//
// The peers recognise a copy only if they have met a later start of the node. They miss a copy from the node's last run, such as
// the snapshot of a volume. So do a Core without its Node, and a group with a node of release 1 or 2. The node then compares only
// the number of its changes. If it has made as many new changes as it has lost, the states differ unnoticed. So give a restored
// node a new id, unless you know that its copy is complete.
//
// Nodes refuse a node of another group.
// Once a member has run as a Node, do not run it as a Core alone: its peers would not recognise it.
//
// An old copy may also lack a Join. Put all present members into Config.Peers of a restored node. A node that knows no
// peer collects alone, and a text then cannot merge with the others any more.
//
// The application evicts a node that stays away. From then on the others refuse its messages and send it the full
// state. To begin again under a new id, it unmarshals this state into its new Config.State, or starts empty.
//
// Papers:
//   - Almeida, Shoker and Baquero, "Delta State Replicated Data Types" (2018), Algorithm 2, for the deltas.
//   - Demers et al., "Epidemic Algorithms for Replicated Database Maintenance" (1987), for anti-entropy.
//   - Baquero, Almeida and Shoker, "Pure Operation-Based Replicated Data Types" (2017), §4, for stability.
package gossip

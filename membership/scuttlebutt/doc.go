// Package scuttlebutt is a gossiped map in which each node writes its own keys and reads the keys of all nodes.
//
// Use it for load reports and small settings that change too often for the metadata of membership/swim. Only the newest
// value of a key travels, so frequent writes cause no backlog. If several nodes write one key, use crdt/gossip. If a
// value must survive its node, or all nodes must agree on it, use consensus/kv.
//
// The package detects no failures. Give it the members by Config.Peers, and follow a changing group by SetPeers.
//
// # Guarantees
//
//   - When writes stop, all connected nodes converge, also after a partition.
//   - The changes of one node travel oldest first. Readers may miss a value that was overwritten.
//   - If the nodes write more than the packets carry, no node starves. Restarts and the changes of quiet nodes go first.
//   - No packet exceeds Config.MaxPacket.
//   - A restarted node begins without keys. Its new keys replace its old keys everywhere, also if its clock went back.
//
// Messages may be lost, repeated and reordered. Nodes are trusted: any peer can forge the keys of another node. The
// nodes need only one common setting, Config.Group. It keeps a wrong address from mixing the keys of two groups.
//
// # Limits
//
// A node has at most 1024 keys. A key and its value have at most 512 bytes together. A deleted key leaves a tombstone.
// When tombstones fill the 1024 places, the node drops them and publishes its keys again. Readers then lack these keys
// for some rounds.
//
// In each round a node begins one exchange of at most four packets. With short ids, a packet of 1400 bytes compares about
// 90 nodes. Larger groups need more rounds in proportion.
//
// The protocol is from van Renesse, Dumitriu, Gough and Thomas, Efficient Reconciliation and Flow Control for
// Anti-Entropy Protocols, 2008. It leaves out the flow control. Without it the scuttle-depth order would starve quiet
// nodes, so the order here is another one.
package scuttlebutt

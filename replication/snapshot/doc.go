// Package snapshot records a consistent cut of a running system: the state of every node, and the messages between them.
//
// Use it to check a global invariant, or to detect a lasting property such as a deadlock or garbage, without a pause.
// [Wrap] works for any [coterie.Core] that you run by transport/host or transport/sim. Related questions have their
// own packages:
//
//	replication/backup                 How do I copy several stores, and restore them?
//	replication/snapshot/termination   Is the job finished?
//	replication/snapshot/recovery      How does a Core without a journal survive a crash?
//	replication/dgc                    May this shared object be deleted?
//
// The example Barriers checkpoints and restores a dataflow, and compares aligned with unaligned barriers.
//
// # Guarantees
//
//   - Every message that a node received before the cut was sent before the cut.
//   - Every other message from before the cut is in [Link.InFlight], or is counted in [Link.Missing].
//   - Links may lose, repeat and reorder messages, and nodes may crash. A cut may then fail, but is never inconsistent.
//   - Each [Core.Take] ends with one [Cut] event within [Config.Timeout], unless its node crashes. Cuts may overlap.
//
// # Limits and costs
//
//   - A cut needs every member. It fails if a member crashes between recording its state and delivering it.
//   - The members are fixed. Each needs a journal, which only a wrapped Core can read. A wiped node needs a new name.
//   - A cut of n nodes takes n*n markers and one sync on each node. Early messages wait for this sync.
//   - Each message and record is copied once, into a shared block of 32 KiB.
//   - The header has 4 to 12 bytes, up to 16,000 restarts, 2 million cuts and 4 trillion messages on a link.
//
// # How it works
//
// A node's colour is the number of the newest cut for which it has recorded its state. Each message carries the colour
// of its sender and a number. A node records its state before it takes a message of a newer colour (Lai and Yang,
// "On distributed snapshots", 1987). It then sends each member a marker with the number of its last message.
//
// With [Config.FIFO] the markers alone divide each link (Chandy and Lamport, "Distributed snapshots: determining global
// states of distributed systems", 1985). A colour then only shows that a marker was lost or overtaken.
package snapshot

// Package broadcast sends messages from each node of a fixed group to all nodes of the group. It offers best-effort,
// reliable, FIFO, causal and total order.
//
// Use it where all nodes must receive the same messages and there is no state machine to replicate: invalidations,
// presence, feeds, membership of a room, operations of a CRDT (which need Causal at most). For a replicated state
// machine use consensus, which has snapshots, reads and changing members; Total costs about as much. For hundreds of
// nodes, where a node may miss a message, use broadcast/gossip.
//
// The example OnDisk of package replication starts a node on a disk and a network.
//
// # Guarantees
//
// Every order delivers only messages that were broadcast, and delivers none twice; for restarts see below. Each order
// after Reliable also keeps the guarantees of the order before it:
//
//   - [BestEffort] (§3.2): every node that stays up delivers the messages of every sender that stays up. If a sender
//     crashes, messages that are not yet delivered everywhere may be lost. Delivery waits for no disk. A receiver that
//     restarts may get messages again.
//   - [Reliable] (uniform, §3.4 and §3.6): if any node delivers a message, every node delivers it that stays or comes
//     back and can reach a majority. This holds even if the first node crashes at once and never returns.
//   - [FIFO] (§3.9): the messages of one sender are delivered in the order in which they were sent.
//   - [Causal] (§3.9; Birman, Schiper and Stephenson 1991): a message is delivered after all messages that its sender
//     had delivered or sent before it.
//   - [Total] (§6.1; Chandra and Toueg 1996): all nodes deliver all messages in one order, which is also FIFO and
//     causal.
//
// Section numbers refer to Cachin, Guerraoui and Rodrigues: see Papers.
//
// # Fault model
//
// Messages may be lost, repeated, delayed and reordered at any time. Nodes crash and come back with their journal.
// Nodes are not Byzantine, and clocks do not matter.
//
//   - BestEffort needs only the sender.
//   - Reliable, FIFO and Causal deliver where, and as long as, a majority of all nodes is up and connected. A message
//     of a crashed sender is delivered if a node that is up has it.
//   - Total also needs one node of that majority to be heard by the others within Config.ElectionTimeout. This node
//     orders the messages, and is replaced when it is silent.
//
// A node that is gone for good still counts when a majority is formed, until it is replaced.
//
// # Replacing a node
//
// A node that has lost its journal, or runs on an older copy, would use its numbers a second time. The other nodes reject it, and
// its Broadcast returns an error. Give the node its latest journal back, or replace it:
//
//  1. On each node, append the value of Config.Peers to Config.FormerPeers. Then put a new name into Peers, in the place of the old name.
//  2. Restart the nodes, and start the new node with an empty journal. A node that is down gets the same Config when it returns.
//
// Only nodes with the same lists work together. Total goes on when at least half of the former nodes run with the new lists. The
// new node gets the messages that the other nodes still keep, and a [Missed] event for the earlier ones.
//
// # Restarts
//
// By default a message is delivered at most once, across restarts too, because the delivery and its record are one
// step. A message that is delivered just before a crash may be lost to the application. [BestEffort] is the exception:
// it records no deliveries, so it can repeat them after a restart.
//
// With Config.Confirm a message is delivered at least once. Messages that were not confirmed are delivered again after
// a restart, with the same Number and Position, in an order that keeps the same guarantees. Until then the node counts
// them as not delivered: messages that it sends before need not come after them.
//
// # Limits
//
// A node keeps messages that another node does not have yet, up to Config.MaxBytes / len(Peers) for each sender.
// Beyond that it drops the oldest delivered messages, and reports the other node as [Behind]. When that node is back, it
// gets a [Missed] event for the dropped messages, and the order continues after them.
//
// If a node sends faster than its messages are delivered, Broadcast returns coterie.ErrOverloaded.
//
// # Costs
//
// For n nodes and each batch of messages, of any size:
//
//   - BestEffort: 2(n-1) messages and one message delay.
//   - Reliable, FIFO and Causal: n(n-1) messages, two delays, a sync at each node, and one more sync for the record of
//     the delivery. A busy node shares that sync with other messages.
//   - Total: 3(n-1) messages and up to three delays and two syncs more, for each round. A round orders all messages
//     that have come meanwhile.
//
// An idle group sends nothing.
//
// # How it works
//
// A message is delivered when a majority of the nodes has it on disk (majority-ack, Algorithm 3.5), so that no failure
// detector is needed. Every node that has a message sends it again to the nodes that lack it, the sender first. When
// every node has the message, it is dropped (stability, by vectors of acknowledgements as in Wuu and Bernstein 1984).
//
// # Papers
//
// The names of the orders are from Cachin, Guerraoui and Rodrigues, "Introduction to Reliable and Secure Distributed
// Programming" (2nd ed., 2011), after Hadzilacos and Toueg (1994).
package broadcast

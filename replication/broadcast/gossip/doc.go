// Package gossip spreads messages among many nodes: each node tells or asks a few others at a time, or sends along a
// tree that repairs itself.
//
// Use it for more nodes than package broadcast takes, or where a sender cannot wait for a disk or a majority. A missed
// message must do little harm: cache invalidations, load figures, presence. Do not use it where the order of messages
// matters, because it promises none.
//
// # Guarantees
//
//   - Every delivered message was broadcast.
//   - A node delivers a message at most once, while it remembers the message (Config.Remember senders).
//   - With Pull, PushPull and Lazy, a message spreads from one node that stays up to every node that is up and
//     connected during Config.Keep. The probability goes to 1 with the number of rounds in that time; about log n
//     rounds are needed.
//   - With Push a message reaches most nodes.
//
// # Fault model
//
// Messages are lost, repeated, delayed and reordered; nodes crash. Nodes are not Byzantine, and clocks do not matter.
//
// Nothing is kept on disk. A node that restarts is a new incarnation, and all messages that still circulate are
// delivered to it again. Messages that it sent just before the crash may be lost.
//
// Each node keeps a message for Config.Keep from its arrival there. So while new nodes start more often than that,
// old messages keep circulating, and only Config.MaxBytes bounds them.
//
// The application names the peers. Up and Down report changes, perhaps from a coterie.Detector. A peer that is down
// costs the messages that are sent to it.
//
// A node rejects the messages of other groups; see Config.Group. It sends without a handshake, however. So a wrong address
// can deliver its messages to a node that runs without a name, by Config.UnsafeAcceptUnnamed.
//
// # Gaps
//
// A node remembers the gaps in the message numbers of each sender, and the rounds fill them. Metrics.Missing counts the messages in
// these gaps. It falls when they arrive, and keeps counting the messages that never do.
//
//   - A sender may have 255 gaps, and one more for each of its messages that the node keeps. A gap takes 16 bytes.
//   - Beyond 255 gaps, the node gives up the oldest gap when it no longer keeps the message behind that gap. So Config.Keep and
//     Config.MaxBytes must cover a burst and its repair.
//   - A digest lists at most 2,048 gaps of a sender, and its response fills up to 256 KiB, counted as in Config.MaxBytes.
//   - A message costs some binary searches. A late message also shifts up to 512 kept messages, and at worst the gaps of its sender.
//
// # Which mode?
//
//   - [Push] (rumor mongering with feedback and counters; Demers et al. 1987, §1.4): in each round, a node with news
//     tells some random nodes. It stops when Config.Interest of them knew the news already. An idle group is silent. A
//     share s of the nodes never hears of a message: s = e^-(k+1)(1-s) with an Interest of k. That is 20% with 1, 6%,
//     2%, and 0.7% with 4. The share is also e^-m for m payloads sent per node.
//   - [Pull]: in each round, every node asks some others for the messages that it lacks. Every node gets every message,
//     each payload once. An idle group keeps asking.
//   - [PushPull] (anti-entropy): a node that has had news lately asks and tells in one exchange. Every node gets every
//     message. An idle group falls silent, and the first message after that spreads by push alone.
//   - [Lazy] (Plumtree: Leitão, Pereira and Rodrigues, "Epidemic Broadcast Trees", 2007): messages run at once along a
//     tree, and are only announced on the other links. These links repair the tree where it is broken. Once the tree
//     exists, a message takes n-1 payloads and the shortest delays. Rounds of PushPull among neighbours find messages
//     that were lost on all links.
package gossip

// Package centralized is mutual exclusion by a coordinator that grants names: request, grant, release. If the
// coordinator dies, an election names the next one.
//
// Use it for many nodes and many names, where few messages matter and a pause after the coordinator's death does not.
// If holders must exclude each other even while the network is split, take lock/leased, which has a replicated log. For
// the election use a package of consensus/election.
//
// The algorithm is the centralized algorithm of Tanenbaum and van Steen, "Distributed Systems: Principles and
// Paradigms", 2007, §6.3.2. The failover is an addition.
//
// # What it guarantees
//
// Links may lose, repeat, delay and reorder messages. Nodes may crash and restart with their journals. Clocks do not
// matter. Then these guarantees hold:
//
//   - No token is given twice.
//   - Within an epoch one node at a time holds a name, and the tokens of a name rise with each entry.
//   - Every request is granted eventually, if holders release, a majority of all peers runs and can communicate, and
//     the election finally names one of them to all.
//   - The coordinator grants a name in the order in which requests arrive. A failover does not preserve this order.
//
// With Config.Lost negative no peer is ever given up: an epoch opens when all peers have promised. Then two nodes never
// hold a name at once, and tokens rise with each entry over all epochs.
//
// By default, a node that is cut off or paused for longer than Lost may hold a name beside a holder of a newer epoch.
// It may also enter a name that a coordinator on its side of a partition grants. This ends when the node learns of the
// newer epoch. Its token is the lower one: a lock.Fence that has seen the newer token rejects it.
//
// # Which faults block it
//
// By default only the loss of a majority blocks it for long. After a failure the names are blocked for the duration of
// the election and then of Lost. A new coordinator waits for Lost if a peer does not answer, for example the previous
// coordinator. With Lost negative any crash blocks until the node is back: a holder's crash blocks its names, and any
// node's crash blocks the next failover. A restarted node holds nothing and asks for nothing.
//
// A node that can send and not receive costs the others one such pause, also if it is the coordinator. So does one cut
// link. The connected majority then enters as fast as before. If the fault is at the coordinator, the election must
// settle on one node, as package election describes.
//
// A Node that returns with an empty journal or an older copy counts for nothing until it has asked its peers for the newest
// epoch. It needs half of all peers for that, rounded up, and with Lost negative all others. Then it works again, and holds
// nothing. Nodes reject a peer with other Config.Peers, and a node of another group. A Core without its Node makes none of these checks.
// The peers miss a copy from the node's last run, such as the snapshot of a volume: start that node with an empty journal instead.
// Once a member has run as a Node, do not run it as a Core alone: its peers would not recognise it.
//
// Byzantine peers are not tolerated. There are 2^32 epochs.
//
// # What it costs
//
// An entry costs 3 messages for any number of nodes, and none at the coordinator itself. It takes two message delays
// from the exit of a holder to the next entry, and no disk sync.
//
// More messages follow in these cases, and Core.Stats counts them separately:
//
//   - A node that waits longer than Config.Resend repeats its request, at intervals that double up to 16 times Resend.
//   - The coordinator asks a holder that keeps others waiting, at the same intervals, whether it still holds the name.
//   - A TryAcquire that waits for 50 ms asks the coordinator whether the name is held, until it knows.
//   - A failover costs 2(n-1) messages if every peer answers.
//
// # Failover
//
// Core.Follow tells a node the result of the election. Then these steps follow:
//
//  1. The elected node claims a new epoch, higher than all it has heard of. Each epoch number belongs to one node (by
//     its remainder), so two claimants never share an epoch, even if the election is wrong.
//  2. A peer promises the epoch, durably. From then on it obeys no lower one. It reports the names that it holds.
//  3. The coordinator opens the epoch when a majority of all peers, including itself, has promised, and each other
//     peer was silent for Config.Lost. If a split network elects two coordinators, the one in the minority grants
//     nothing.
//  4. The coordinator gives up the holdings of silent peers. It tells them (lock.Forfeited) as soon as it can reach
//     them.
//
// The coordinator does not save the holders of names. After its restart it claims a new epoch, and asks the peers.
//
// If a holder keeps others waiting and does not answer for half of Lost, the coordinator claims its next epoch. There
// the holder is given up by the same rule. Other names wait meanwhile, for up to the other half. New requests of the
// holder do not count as a response.
//
// The fencing token of an entry is the epoch in the high 32 bits and a count within it in the low 32.
package centralized

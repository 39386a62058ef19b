// Package chain replicates a state machine along a chain of nodes. Updates enter at the head and are passed down, the
// tail commits them, and every node answers linearizable reads.
//
// Use it for reads at every copy and to survive n-1 failures of n nodes, where a master exists already. It has no
// quorums: one slow or dead node stops the updates until the master leaves it out. If that is not acceptable, take
// consensus/raft. A Raft group may also be the master: Config.Master is any coterie.Replica of a [Master]. Without a
// master, an operator calls Configure.
//
// This starts a chain of three nodes, writes at one, and reads at each. Error checks are omitted.
//
//	network := transport.NewNetwork(transport.NetworkConfig{})
//	view := chain.View{Epoch: 1, Chain: []coterie.NodeID{"head", "middle", "tail"}}
//	nodes := map[coterie.NodeID]*chain.Node{}
//	for _, id := range view.Chain {
//		n, err := chain.Start(chain.Config{
//			ID: id, View: view, StateMachine: new(register), Transport: network.Join(id),
//			Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
//		})
//		defer n.Close()
//		nodes[id] = n
//	}
//	result, err := nodes["middle"].Propose(ctx, []byte("tea"))
//	for _, id := range view.Chain {
//		result, err := nodes[id].Read(ctx, nil)
//	}
//
// The register is your [coterie.StateMachine], with Apply(coterie.Entry) []byte, Query([]byte) ([]byte, error), Snapshot()
// (func(io.Writer) error, error) and Restore(io.Reader) error. The command is in Entry.Command. The in-memory storage is from
// package transport/host.
//
// The example OnDisk of package replication starts a node on a disk and a network.
//
// # Guarantees
//
//   - When Propose has returned, the command is on the disk of every node of the chain. It survives the loss of all
//     nodes but one.
//   - The histories of two nodes agree up to the last entry that each knows to be committed.
//   - Propose is linearizable, and the command is applied once. A node numbers its proposals and repeats them to the
//     current head, and all nodes skip proposals that they have applied.
//   - This protection ends with the node or the wait. After coterie.ErrUnknownOutcome, a caller that proposes the
//     command again may see it applied twice.
//   - Read is linearizable at every node, through changes of the view.
//
// # Leases
//
// Only the leases for reads depend on clocks. A node that was left out of the chain without knowing it must not read
// its old state. It therefore holds a lease from all other nodes of its view. Each of them promises not to work in a
// view without this node before the lease has ended. Every view keeps a node of the view before, so that nothing is
// committed beside a lease.
//
// No monotonic clock may be a tenth faster or slower than time while a lease runs (Config.Lease). A suspended virtual
// machine whose clock stands still breaks this rule. Wall clocks do not matter.
//
// # Fault model
//
// Messages may be lost, repeated, delayed and reordered. Nodes may crash and come back with their journal; the chain
// then goes on in the same view. A node stops when its disk fails. Nodes are not Byzantine.
//
// Data of another chain is rejected, and so is a node whose state machine has other settings (consensus.Setter).
//
// While any node of the chain is down or cut off, there are no updates, and after Lease no reads. This lasts until the
// node is back or left out. After it was left out, updates wait until the leases granted to it have ended.
//
// # Lost disks
//
// A node can come back with an empty disk, or with an older copy of it, while a node with an intact disk stays in the chain.
// On a copy from its last run, such as a volume snapshot, it gets the missing updates from the others. Otherwise the others
// recognise it and drop its messages, so it counts as down ([ErrOutdated]). It must be left out and let in again; with
// Config.Master and Config.Join the nodes ask for that themselves. A node that had the only copy reports ErrOutdated when it
// meets a node that knew its previous disk.
//
// After all nodes have stopped, first start a node of the chain with an intact disk. Start the wiped or restored nodes when it has
// had them removed, or remove them yourself. No update is lost then.
//
// In another order, acknowledged updates are lost if all nodes with an intact disk are removed before the others have caught up.
// A node cannot tell that its own disk is a copy, and one node must be able to go on alone. So a Config.Detector can cause this:
//   - A node that starts and meets no other node of the chain has the others removed, and logs a warning. If you cannot
//     control the order, set Config.RestartWait. The node then waits for the others for so long.
//   - A node that has met another live node does not wait, and logs nothing. That node may have lost its disk too, or may fail next.
//
// A removed node that returns after such a loss may be the last one with the updates, so copy its directory first.
//   - If the chain went on with an empty disk, the node logs "peer refused", stays outside and keeps its disk.
//   - If the node can prove the loss, it stops and keeps its disk; see [Node.Err]. It must know a lost update as committed, and after
//     a restart it knows that only of its snapshot. The chain's snapshot must not have passed that point.
//     Each Start restores the state machine from the kept snapshot, so you can read that data.
//   - Otherwise the node may drop the lost updates without an error, because they look like updates that were never committed.
//     If the chain went on with a copy from an earlier run, the nodes log a warning, and updates may stop with [ErrOutdated].
//
// # Empty nodes and wrong addresses
//
// An empty node learns views only from its Config.Master, as long as the master answers. Without a master, do not call
// Configure only on a learner that has no entries yet: the chain takes no view from it.
//
// An empty node knows no identity, so a wrong address makes it look like a wiped member of another chain. That chain takes
// no view from the node, and keeps its record of the real member's disk. Its master may still leave out the real member.
// With Config.Join the member returns by itself.
//
// An empty node can join the wrong chain in two cases. In both, correct the address, and start the node with an empty data
// directory again.
//   - No master answers the node. The node may take the view of the other chain. Configure then returns [ErrView], or the
//     log says "a view that its master has not decided".
//   - Both chains are in the same epoch, have tails of the same name, and have just let in a learner of the node's name.
//     The node may take the other chain's data. Its own chain then logs "peer refused".
//
// # Rules for views
//
//   - Each epoch follows the one before, by one decision after the other.
//   - A view keeps, as its head, a node that was in the chain of every view since the last settled one.
//   - Nodes are added behind all others, from learners that have caught up, and only to a view that has settled.
//
// A Master enforces these rules; an operator must keep to them. Config.Detector only causes requests to the master.
//
// # How it works
//
// An update goes down the chain while each node writes it to its journal, so that the disks work in parallel. Each node
// tells the tail when it has the update on disk. The tail commits the updates that all nodes have, and tells every node
// at once. A node's own proposals end when it has applied them.
//
// An object (Config.CommandKey) is dirty at a node once an update of it is on the node's disk. It is clean again when
// the node knows the update to be committed and has applied it. A read of a clean object takes no message. A read of a
// dirty object asks the tail for the last committed update, and waits until this node has applied it.
//
// If a state machine has a Deadline, the head gives it an empty command at that time, so that leases expire on an idle
// chain. Once all nodes of a view have run together, each entry has a Unique, and the head proposes the settings of a
// consensus.Settler.
//
// # Papers
//
//   - van Renesse and Schneider, "Chain Replication for Supporting High Throughput and Availability", OSDI 2004. Its
//     nodes keep their history in memory; the nodes of this package keep it on disk.
//   - Terrace and Freedman, "Object Storage on CRAQ", USENIX ATC 2009, for clean and dirty objects
package chain

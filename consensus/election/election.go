// Package election holds the classic leader elections: package bully (Garcia-Molina 1982) and package ring (Chang and
// Roberts 1979).
//
// Use them for work that may be done twice, or whose effects are guarded by the Epoch. They ask no quorum: while a
// network is split, EACH SIDE ELECTS A LEADER OF ITS OWN, so that two lead at once. Where two leaders do harm, use
// consensus/raft or a lock of package lock/leased, which elect by a majority.
//
// Three nodes of the subpackage bully elect the greatest ID. Error checks are omitted.
//
//	network := transport.NewNetwork(transport.NetworkConfig{})
//	ids := []coterie.NodeID{"a", "b", "c"}
//	for _, id := range ids {
//		node, err := bully.Start(bully.Config{
//			ID: id, Peers: ids, Transport: network.Join(id), Journal: &host.MemoryJournal{}, Timeout: 200 * time.Millisecond,
//		})
//		defer node.Close()
//	}
//
// node.Leader() returns the ID of the leader and its epoch. The ID is empty while the node knows no leader. The in-memory
// storage is from package transport/host.
//
// # Which one?
//
//	bully              any node asks all greater ones; at most n(n-1) messages; a leader within 1.5 Timeouts of a crash
//	ring               the greatest id goes round; 2n to n(n+1)/2+n messages and an acknowledgement for each
//	ring with Collect  one list goes round; 2n+1 messages for one starter, whatever the order of ids
//
// All elect the greatest live id. After each change they do so again within a bounded time, if links work.
//
// # Links that stay broken
//
//   - A leader can send and not receive. After three Timeouts the others begin an election without it.
//     To detect this, each follower sends the leader one message in each Timeout.
//   - The second greatest node does not hear the leader. It takes office once. Then it follows the leader again, for as
//     long as a smaller node attests that the leader is alive.
//
// With several broken links, the leader may be deaf or may keep changing.
//
// # Lost journals and wrong addresses
//
// Nodes remember each other's journals. A node that starts waits for its peers to recognise its journal, for at most half a
// Timeout. A node with an empty journal or an older copy takes no part until a peer has told it the greatest epoch. It then skips
// 1,024 terms of office, which covers terms that the peer has missed. If no peer answers in time, the node may repeat an epoch.
// So may a copy from the node's last run, which the peers do not recognise: start that node with an empty journal instead.
//
// Nodes reject a peer with other Peers, and a node of another group. A node that all its reachable peers reject elects nobody.
// A node that restarts as its only peer asks its former peers. If one of them answers, the node waits until they are silent for 20 s.
// A Core without its Node makes none of these checks.
// Once a member has run as a Node, do not run it as a Core alone: its peers would not recognise it.
package election

import "github.com/coterie-go/coterie"

// Elected is the event of a Core: from now on the node follows this leader.
//
// An Epoch belongs to one leader and to one of its terms of office, also when peers come and go by a rolling restart. A
// leader takes a greater Epoch each time, also after a restart if its Journal is kept. At one node epochs never go
// back. Where two lead at once, a resource that rejects every Epoch smaller than the greatest it has seen obeys one at
// a time.
type Elected struct {
	Leader coterie.NodeID // empty: the leader is silent and an election begins, or this node led and has stopped
	Epoch  uint64         // if Leader is empty, the epoch of the previous leader
}

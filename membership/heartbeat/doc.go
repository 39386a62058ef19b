// Package heartbeat watches a fixed list of members by heartbeats, and reports which of them hear each other.
//
// Use it for small clusters whose members are known beforehand, about 3 to 30. Every member then learns quickly which
// members hear each other: before a failover, or to find out on which side of a network partition it is. For groups
// that grow, and for larger ones, use package swim. Here each member sends n-1 messages a period, or two in a ring, and
// the size of a message grows with n squared bits.
//
// Start a node for each member. Error checks are omitted.
//
//	network := transport.NewNetwork(transport.NetworkConfig{})
//	ids := []coterie.NodeID{"a", "b", "c"}
//	for _, id := range ids {
//		node, err := heartbeat.Start(heartbeat.Config{
//			ID: id, Group: "shop", Members: ids, Transport: network.Join(id),
//			Interval: 20 * time.Millisecond, Timeout: 400 * time.Millisecond,
//		})
//		defer node.Close()
//	}
//
// node.Report() returns a [Report]. Its field Silent lists the IDs of the unreachable members, and Majority is true on the
// majority side of a partition. [Node.Events] and [Node.Watch] deliver changes.
//
// # Guarantees
//
// In a calm network:
//
//   - All members know of a crash within Timeout + Interval after the last heartbeat has arrived.
//     In a ring it takes up to n Intervals more.
//   - A member that was cut off and comes back is heard again within an Interval, or in a ring within 10 n Intervals.
//   - In a ring, a member that misses the first three heartbeats after a restart of another member may suspect it.
//     It hears the restarted member again within Timeout + 11 n Intervals.
//
// A [Report] is the knowledge of one member, and the reports of two members may differ. During a detection, two members
// on different sides may both see a Majority. So let Majority stop work rather than start it.
//
// # Fault model
//
// Members crash and restart. Messages are lost, delayed and repeated, and links may fail in one direction. Members are
// not Byzantine: nothing is signed.
//
// # How it works
//
// A heartbeat carries a row for every member, the newest that the sender has. The row says how many heartbeats that
// member has sent, and which members it hears.
//
// If all members send to all, a member is judged by the heartbeats that come from it. In a ring, each member sends to
// its next two live successors. A member is then judged by its row, whichever member brought the row.
//
// A [membership.Estimator] judges the silence: by default a timeout, or an estimator of package phi.
//
// # Papers
//
//   - Chandra and Toueg, Unreliable Failure Detectors for Reliable Distributed Systems, 1996, section 9, for the
//     protocol
//   - van Renesse, Minsky, Hayden, A Gossip-Style Failure Detection Service, 1998, for the rows, which also report on
//     others
package heartbeat

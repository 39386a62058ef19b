// Package membership defines the types that failure detectors and membership protocols share: [Member], [State] and [Event].
//
// Use its subpackages to learn which nodes of a group are alive. Most groups need
// [github.com/coterie-go/coterie/membership/swim], shown here on the in-memory network of
// [github.com/coterie-go/coterie/transport]. Error checks are omitted:
//
//	network := transport.NewNetwork(transport.NetworkConfig{}) // in memory
//	a, err := swim.Start(swim.Config{ID: "a", Group: "shop", Transport: network.Join("a")})
//	defer a.Close()
//	b, err := swim.Start(swim.Config{ID: "b", Group: "shop", Transport: network.Join("b")})
//	defer b.Close()
//
//	err = b.Join(ctx, "a")
//	for _, m := range b.Members() {
//		if m.State == membership.Alive { // the list also has members that failed or left
//			fmt.Println(m.ID, "is up")
//		}
//	}
//
// A member rejects packets without its Group, so a reused address does not merge two groups. Between machines, use transport/tcp with
// TLS, or transport/udp with swim's Keys. The overview of swim shows both.
//
// # Tasks
//
//   - Keep a hash ring, or the peers of a replicated CRDT, equal to the live members: [Follow]. To choose members by their
//     metadata, such as the ready ones, use [FollowIf]. The program examples/start/membership does both.
//   - React to joins and failures: range over the Events method of a [Group], such as a swim node. Each [Event] has a
//     Kind, such as [EventJoin] or [EventFail], and a Member.
//   - Publish and read typed metadata: [As] with [JSON], then [Typed.Update] and [Typed.Members].
//   - Monitor a fixed list of nodes: [github.com/coterie-go/coterie/membership/heartbeat.Start].
//   - Detect failures from your own traffic: [github.com/coterie-go/coterie/membership/phi.NewMonitor].
//   - Discover the instances of a service: [github.com/coterie-go/coterie/membership/registry].
//   - Gossip a map of values that change often, such as load reports:
//     [github.com/coterie-go/coterie/membership/scuttlebutt].
//   - Predict round-trip times between members: [github.com/coterie-go/coterie/membership/coordinate].
//
// # Choosing a package
//
//	package     watches                         cost per member          use it for
//	swim        a dynamic group                 constant                 8 to thousands of members; joins, leaves, metadata
//	heartbeat   a fixed list, all-to-all/ring   n or 1 message a period  up to about 30 members; connectivity, majority
//	phi         the peers you hear from         nothing is sent          a suspicion level from your own traffic
//
// Each package provides a [coterie.Detector]. A returned [Member] never changes, so it may be kept and read by many
// goroutines.
//
// # Guarantees
//
// Each protocol has its own guarantees: see the packages. No failure detector in an asynchronous network is both
// complete and accurate (Chandra and Toueg, Unreliable Failure Detectors for Reliable Distributed Systems, 1996). A
// reported state can therefore be wrong. Use it to avoid failed nodes, and never as the only protection of data: for that
// use fencing tokens and quorums.
package membership

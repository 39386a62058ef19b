// Package membership defines the types that failure detectors and membership protocols share: [Member], [State] and [Event].
//
// Use its child packages to learn which nodes of a group are alive. Most groups begin with
// [github.com/coterie-go/coterie/membership/swim.Start]:
//
//	node, err := swim.Start(swim.Config{ID: "b", Transport: network}) // a coterie.Transport that can reach "a"
//	err = node.Join(ctx, "a")
//	for _, m := range node.Members() {
//		fmt.Println(m.ID, m.State)
//	}
//
// For a fixed list of nodes, call [github.com/coterie-go/coterie/membership/heartbeat.Start]. To judge peers by your own
// traffic, call [github.com/coterie-go/coterie/membership/phi.NewMonitor].
//
// # Which one?
//
//	package     watches                         cost per member          use it for
//	swim        a group that finds itself       constant                 8 to thousands of members; joins, leaves, metadata
//	heartbeat   a fixed list, all-to-all/ring   n or 1 message a period  up to about 30 members; connectivity, majority
//	phi         the peers you hear from         nothing is sent          a suspicion level beside your own traffic
//
// Each of them is a [coterie.Detector]. They return values: a [Member] never changes after it was returned. It may be kept,
// and read by many goroutines.
//
// Three packages build on a group:
//   - [github.com/coterie-go/coterie/membership/registry] lists the instances of services, for clients that must find them.
//   - [github.com/coterie-go/coterie/membership/scuttlebutt] gossips a map of values that change often, such as load reports.
//   - [github.com/coterie-go/coterie/membership/coordinate] predicts round trips between members.
//
// # Guarantees
//
// Each protocol has its own guarantees: see the packages. No failure detector in an asynchronous network is both
// complete and accurate (Chandra and Toueg, Unreliable Failure Detectors for Reliable Distributed Systems, 1996). A
// state is therefore an opinion. Use it to avoid failed nodes, and never as the only guard of data: for that use
// fencing tokens and quorums.
package membership

// Package transport carries payloads between nodes: an in-memory [Network], a [Mux] that shares one transport among
// many protocols, and the [Identity] by which nodes know each other over TLS.
//
// Use a [Network] for nodes of one process: tests, examples, and services that keep several replicas in one binary. It loses
// nothing on purpose and does not copy payloads. It therefore shows neither the effect of a lossy link on a protocol nor the
// cost of encoding.
//
//	network := transport.NewNetwork(transport.NetworkConfig{})
//	alice, bob := network.Join("alice"), network.Join("bob") // each is a coterie.Transport
//	bob.Receive(func(from coterie.NodeID, payload []byte) { fmt.Printf("%s says %s\n", from, payload) })
//	err := alice.Send("bob", []byte("hello"))
//
// Between machines, begin with [github.com/coterie-go/coterie/transport/tcp.Start]. The child packages are:
//
//	package       purpose                                   choose it for
//	tcp           Transport over TCP, with or without TLS   replication and messages of any size between known peers
//	udp           Transport over UDP, one socket            small messages among many nodes that may be lost, such as membership
//	rpc           calls with an answer, streams             services written in Go; unary calls also run over a Transport
//	host          runs a coterie.Core in real time          every protocol in production, over any Transport
//	sim           runs Cores in virtual time                tests with faults that follow from a seed
//	sim/live      the faults of sim on running nodes        tests of whole programs; diagrams of real messages
//	metrics       one endpoint for all Metrics snapshots    Prometheus, expvar, latency histograms, error budgets
//	rpc/access    decides who may call a method             tokens, roles and rights of callers
//	rpc/spans     records calls on both sides               the critical path of a slow call, the origin of an error
//	load          calls a function at a given rate          latencies under load
//	resilience    limiters, breakers, retries, shedding     calls to other services and the entrance of a server
//	overlay       flooding and routing among neighbours     study: super-peers, distance vector, link state
//	transporttest tests of the coterie.Transport contract   a Transport of your own
//
// Guarantees: a transport is a [coterie.Transport], which is best effort. It may lose, delay, repeat and reorder payloads,
// and it never blocks a sender.
//
// # Your own Transport
//
// The four methods of [coterie.Transport] are enough. The program examples/httptransport has them on a net/http server.
// If payloads have a limit, Send must return [ErrTooLarge] beyond it. The Nodes of this library then send shorter batches, or
// split a message of up to 128 MiB. For that they hold about 8 MiB and two such messages for each peer.
// A split message advances by 16 payloads in a round trip, so a limit of a few KiB is slow between distant nodes.
//
// These interfaces are optional:
//   - [PeerSetter]: the transport gets the addresses of members that join or move, or for which Send returns [ErrUnknownPeer].
//   - [PeerBook]: removed members are forgotten, or get your own address back.
//   - [PeerLocator]: the transport gets several addresses of a peer, and tries them in turn.
//   - [Listener]: package swim needs no Config.Address. A channel of a Mux lacks it.
//   - [PeerWatcher]: a closed connection starts an election before the time-out.
//   - [PartsSender]: a Mux copies no payload.
//   - [SideCarrier]: followers pass calls to their leader. A channel of a Mux has it over any transport.
package transport

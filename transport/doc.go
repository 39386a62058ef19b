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
package transport

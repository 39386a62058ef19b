// Package transport carries payloads between nodes. It has an in-memory [Network], a [Mux] that shares one transport
// among many protocols, and an [Identity] for mutual TLS.
//
// Use a Network for nodes in one process: tests, examples, and services that keep several replicas in one binary. Between
// machines, use [github.com/coterie-go/coterie/transport/tcp]. Both provide the interface
// [github.com/coterie-go/coterie.Transport], which the protocols take as Config.Transport.
//
//	net := transport.NewNetwork(transport.NetworkConfig{})
//	alice, bob := net.Join("alice"), net.Join("bob") // each is a coterie.Transport
//	defer alice.Close()
//	defer bob.Close()
//
//	var arrived sync.WaitGroup
//	arrived.Add(1)
//	bob.Receive(func(from coterie.NodeID, payload []byte) { // runs on another goroutine; must not block
//		fmt.Printf("%s says %s\n", from, payload)
//		arrived.Done()
//	})
//	if err := alice.Send("bob", []byte("hello")); err != nil {
//		fmt.Println(err)
//	}
//	arrived.Wait()
//
// # Tasks
//
//   - Partition two nodes in a test: [Network.Cut] and [Network.Heal], each with the two node ids.
//   - Run several protocols over one transport: [NewMux] wraps the transport, and [Mux.Channel] returns a transport for
//     each channel number.
//   - Use the port and the TLS of a server that you already have: [github.com/coterie-go/coterie/transport/httptunnel] or
//     [github.com/coterie-go/coterie/transport/grpctunnel].
//   - Load TLS certificates: [LoadIdentity], or [NewThrowawayCA] in tests.
//   - Rotate or revoke certificates without a restart: [WatchIdentity] or [Identity.Renew].
//   - Contact a node whose address is known, but not its id: [At].
//
// # Guarantees
//
// Delivery is best effort. A transport may lose, delay, duplicate and reorder payloads, but it never alters one and never
// blocks a sender. A payload that arrives before Receive has set a handler is lost. Neither side may modify a payload
// after Send.
//
// A Network injects no random faults and does not copy payloads. It therefore shows neither the effect of a lossy link on
// a protocol nor the cost of encoding.
//
// # Subpackages
//
//	package       purpose                                   choose it for
//	tcp           Transport over TCP, with mutual TLS       replication and messages of any size between known peers
//	httptunnel    tcp inside a net/http server              a service with one port, and its own TLS and credentials
//	grpctunnel    tcp inside a gRPC server                  the same, with the server's interceptors
//	udp           Transport over UDP, one socket            small, loss-tolerant messages among many nodes, such as membership
//	rpc           request-response calls, streams           services written in Go; unary calls also run over a Transport
//	host          runs a coterie.Core in real time          every protocol in production, over any Transport
//	sim           runs Cores in virtual time                tests with seeded fault injection
//	sim/live      the faults of sim on running nodes        tests of whole programs; diagrams of real messages
//	metrics       one endpoint for all Metrics snapshots    Prometheus, expvar, latency histograms, error budgets
//	rpc/access    decides who may call a method             tokens, roles and rights of callers
//	rpc/spans     records calls on both sides               the critical path of a slow call, the origin of an error
//	load          calls a function at a given rate          latencies under load
//	resilience    limiters, breakers, retries, shedding     calls to other services and admission control in a server
//	overlay       flooding and routing among neighbours     study: super-peers, distance vector, link state
//	transporttest tests of the coterie.Transport contract   a Transport of your own
//
// # Your own Transport
//
// To run inside an HTTP or gRPC server, use a tunnel instead. For another kind of connection, set Listener and Dial in tcp.Config.
//
// Otherwise implement the four methods of [coterie.Transport], and make them safe for concurrent use. A [coterie.NodeID] is a
// string type.
//
//   - LocalID() coterie.NodeID returns the id of the local node.
//   - Send(to coterie.NodeID, payload []byte) error queues a payload without blocking, or drops it if the queue is full.
//     It returns only permanent errors: [ErrUnknownPeer], [ErrTooLarge] or [coterie.ErrClosed].
//   - Receive(handle func(from coterie.NodeID, payload []byte)) sets the handler, or removes it if handle is nil. Deliver
//     the payloads of one peer one at a time.
//   - Close() error stops the transport, and may be called twice. After Close or Receive(nil) returns, the old handler
//     must not be running.
//
// Test it with [github.com/coterie-go/coterie/transport/transporttest.Run]. The example of that package has a whole Transport.
//
// If payloads have a size limit, Send must return [ErrTooLarge] beyond it. The Nodes of this library then send smaller
// batches, or split a message of up to 128 MiB. For that they buffer about 8 MiB and two such messages per peer. A split
// message advances by 16 payloads per round trip, so a limit of a few KiB is slow between distant nodes.
//
// These interfaces are optional:
//   - [PeerSetter]: the transport gets the addresses of members that join or move, or for which Send returns [ErrUnknownPeer].
//   - [PeerBook]: when a member is removed, its address is deleted, or reset to the address that you configured.
//   - [PeerLocator]: the transport gets several addresses of a peer, and tries them in turn.
//   - [DepartureSetter]: the transport learns which peers have failed or left, and dials them less often.
//   - [Listener]: package swim needs no Config.Address. A Mux channel does not implement it.
//   - [PeerWatcher]: a closed connection starts an election before the timeout.
//   - [PartsSender]: a Mux does not copy payloads.
//   - [SideCarrier]: the calls that followers forward to their leader get a second transport. A Mux channel implements it.
//
// A node that would call SetPeer, LocatePeer, SetDeparted or WatchPeers refuses to start if that method has another signature.
//
// # Wrappers
//
// To count, delay or encrypt payloads, embed the interface in a named struct, and override the methods that you need:
//
//	type counted struct {
//		coterie.Transport
//		sent *atomic.Int64
//	}
//
//	func (c counted) Send(to coterie.NodeID, payload []byte) error {
//		c.sent.Add(1)
//		return c.Transport.Send(to, payload)
//	}
//
// The library finds the optional methods of the inner transport by [coterie.As], so the wrapper need not forward them.
//   - A wrapper that holds the transport in a named field needs the method Unwrap() coterie.Transport. Without it, the transport
//     learns no addresses and reports no closed connections.
//   - To hide the optional methods, let Unwrap return nil. Do that if the wrapper renames nodes.
//   - A wrapper with its own SetPeer gets all addresses. The inner LocatePeer and Peer then stay unused.
//   - SendParts and Side carry data, so only those of the outermost value are called.
package transport

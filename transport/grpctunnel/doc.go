// Package grpctunnel carries the traffic of a cluster through the gRPC server that a service already has.
//
// Use it if the service has one port, or must use its own TLS, credentials and interceptors. For a net/http server, use
// [github.com/coterie-go/coterie/transport/httptunnel]. If the nodes can have a port of their own, package
// [github.com/coterie-go/coterie/transport/tcp] alone is simpler and faster. This package is a module of its own.
//
// The package gives a tcp.Transport its Listener and its Dial. Each connection is one bidirectional stream of [Method],
// and needs no generated code. Error checks are left out:
//
//	peers, err := grpctunnel.Listen(server, voters[id], checkToken) // the "host:port" at which the peers reach this server
//	dial, err := grpctunnel.Dialer(grpc.WithTransportCredentials(clientTLS), grpc.WithPerRPCCredentials(token))
//	link, err := tcp.Start(tcp.Config{ID: id, Listener: peers, Dial: dial, AcceptUnknown: true})
//	node, err := raft.Start(raft.Config{
//		ID: id, Voters: voters, Dir: dir, StateMachine: store, Transport: link,
//	})
//	go server.Serve(socket)
//
// Voters has the "host:port" of each member's server. Set AcceptUnknown, or a restarted member rejects a
// leader that has joined meanwhile. Several protocols can share the link through a transport.Mux.
//
// [grpc.Server.GracefulStop] does not return while the link is open. Stop in this order, so that the calls in progress can
// finish, and a leader can hand over. The example has the code.
//  1. Call GracefulStop in a goroutine, and wait for your own calls.
//  2. Close the node.
//  3. Close the link, which closes the tunnels. GracefulStop then returns, after some seconds if a peer is silent.
//
// A node with a tunnel cannot talk to a node without it. If a running cluster moves to a tunnel, each node serves
// only while a majority is of its kind, so the cluster pauses once.
//
// # Security
//
// The port is public, so [Listen] requires a function that authorizes each caller. A rejected caller reaches no node, and its
// stream ends. The function runs once for each stream, so a withdrawn token does not end an open tunnel.
// A repeated check would let an outage of the token's issuer cut the cluster. To end such a tunnel, restart the node that admitted it.
//
// gRPC requires transport credentials. With its insecure credentials, your token and all traffic travel unencrypted.
// The tcp.Transport needs no setting in either case.
//
// An admitted caller can pose as any node: it can vote, and send log entries. Therefore admit only the nodes, and never the users
// of your API. To prove the id of each node, set tcp.Config.TLS. That TLS runs inside the tunnel, and also hides the traffic from
// proxies and interceptors.
//
// # Servers and proxies
//
// The log of the dialling node, tcp.Config.Log, says why a tunnel does not open. At level Info it also says why a tunnel has ended.
// Each cut can start an election.
//   - The server's stream interceptors apply. Exempt [Method] from those that set a deadline, or that log or limit each message.
//     A call of RecvMsg or SendMsg may outlive the handler, so an interceptor that wraps the stream must lock its state.
//   - Between distant nodes, give the server [grpc.StaticStreamWindowSize] and [grpc.StaticConnWindowSize] of 4 MiB.
//     The default window begins at 64 KiB for each round trip, so a burst of writes can start an election. Each proxy has a window too.
//     In haproxy, the setting is tune.h2.initial-window-size.
//   - keepalive.ServerParameters.MaxConnectionAge cuts each tunnel when MaxConnectionAgeGrace has passed.
//     Leave the grace at its default, which is infinite.
//   - The messages are google.protobuf.BytesValue of up to 32 KiB. The codecs and size limits of both sides must accept them.
//   - Below [grpc.Server.ServeHTTP], the timeouts of the HTTP server cut each tunnel. Use httptunnel there.
//   - Each node needs an address that leads to it alone. A load balancer in front of all nodes does not work.
//
// nginx needs these lines in its server block. By default it has a window of 64 KiB, and cuts the stream after each MiB.
// After a reload, its old workers stay while their tunnels are open.
//
//	http2_body_preread_size 4m;
//	location = /coterie.Tunnel/Open {
//		grpc_pass 127.0.0.1:9090;
//		client_max_body_size 0;
//	}
//
// # Guarantees and costs
//
// Package tcp has the guarantees, limits and metrics. A new connection also takes the handshakes of gRPC, and one more round trip.
// gRPC copies and frames all bytes, which costs processor time; benchmarks/RESULTS.md has the figures.
package grpctunnel

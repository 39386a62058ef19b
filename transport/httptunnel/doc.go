// Package httptunnel carries the traffic of a cluster through the net/http server that a service already has.
//
// Use it if the service has one port, or must use its own TLS and credentials. For a gRPC server, use the module
// [github.com/coterie-go/coterie/transport/grpctunnel]. If the nodes can have a port of their own, package
// [github.com/coterie-go/coterie/transport/tcp] alone is simpler.
//
// The package gives a tcp.Transport its Listener and its Dial. Each connection begins as an HTTP/1.1 request with the header
// Upgrade. Error checks are left out:
//
//	peers, err := httptunnel.Listen(voters[id], checkToken) // the "host:port" at which the peers reach this server
//	routes.Handle("GET /cluster", peers)
//	dial, err := httptunnel.Dialer("/cluster", clientTLS, addToken)
//	link, err := tcp.Start(tcp.Config{ID: id, Listener: peers, Dial: dial, AcceptUnknown: true})
//	node, err := raft.Start(raft.Config{
//		ID: id, Voters: voters, Dir: dir, StateMachine: store, Transport: link,
//	})
//
// Voters has the "host:port" of each member's server. Set AcceptUnknown, or a restarted member rejects a
// leader that has joined meanwhile. Several protocols can share the link through a transport.Mux.
// The program examples/httptransport is a whole service.
//
// Stop in this order, so that the requests in progress can finish, and a leader can hand over:
//  1. Call [http.Server.Shutdown]. It neither closes the tunnels nor waits for them.
//  2. Close the node.
//  3. Close the link, which closes the tunnels.
//
// A node with a tunnel cannot talk to a node without it. If a running cluster moves to a tunnel, each node serves
// only while a majority is of its kind, so the cluster pauses once.
//
// # Security
//
// The port is public, so [Listen] requires a function that authorizes each caller. A rejected caller reaches no node, and its
// connection is closed. The function runs once for each connection, so a withdrawn token does not end an open tunnel.
// A repeated check would let an outage of the token's issuer cut the cluster. To end such a tunnel, restart the node that admitted it.
//
// Beyond the loopback, [Dialer] needs a tls.Config or the option [Insecure]. The tcp.Transport needs no setting.
//
// An admitted caller can pose as any node: it can vote, and send log entries. Therefore admit only the nodes, and never the users
// of your API. To prove the id of each node, set tcp.Config.TLS. That TLS runs inside the tunnel, and also hides the traffic from a proxy.
//
// # Servers and proxies
//
// The log of the dialling node, tcp.Config.Log, says why a tunnel does not open.
//   - The server must accept HTTP/1.1, because HTTP/2 has no Upgrade. It may accept HTTP/2 too.
//   - Mount the Listener outside of [http.TimeoutHandler], and of other middleware that hides [http.Hijacker].
//     The timeouts of the [http.Server] do not apply to an open tunnel.
//   - Each node needs an address that leads to it alone. A load balancer in front of all nodes does not work.
//   - A proxy must pass the upgrade on. The protocol is named "coterie", so support for WebSocket alone is not enough.
//
// nginx needs these lines. After a reload, its old workers stay while their tunnels are open.
//
//	location = /cluster {
//		proxy_pass http://127.0.0.1:8080;
//		proxy_http_version 1.1;
//		proxy_set_header Upgrade $http_upgrade;
//		proxy_set_header Connection upgrade;
//	}
//
// # Guarantees and costs
//
// Package tcp has the guarantees, limits and metrics. A new connection takes one more round trip, and the handshake
// of the server's TLS. After that the tunnel adds no bytes of its own.
package httptunnel

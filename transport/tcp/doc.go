// Package tcp is a coterie.Transport over TCP connections with mutual TLS 1.3. On the loopback it also runs without TLS.
//
// Use it between the nodes of a cluster, for messages from bytes to megabytes. The peers have known addresses, which
// may change. For small messages that are worthless when late, package udp may do. Packages httptunnel and grpctunnel
// run this Transport inside a server that you already have.
//
// Two nodes learn each other's address, and one sends a message. Most error checks are omitted.
//
//	ca, err := transport.NewThrowawayCA() // in production, use transport.LoadIdentity
//	start := func(id coterie.NodeID) *tcp.Transport {
//		identity, err := ca.Identity(id)
//		node, err := tcp.Start(tcp.Config{ID: id, Listen: "127.0.0.1:0", TLS: identity})
//		return node
//	}
//	alice, bob := start("alice"), start("bob")
//	defer alice.Close()
//	defer bob.Close()
//	_ = alice.SetPeer("bob", bob.Addr().String())
//	_ = bob.SetPeer("alice", alice.Addr().String())
//
//	heard := make(chan string, 1)
//	bob.Receive(func(from coterie.NodeID, payload []byte) { heard <- fmt.Sprintf("%s says %s", from, payload) })
//	if err := alice.Send("bob", []byte("hello")); err != nil {
//		fmt.Println(err)
//	}
//	fmt.Println(<-heard)
//
// Guarantees: a Transport is best effort. Messages are lost in two cases:
//
//   - The connection breaks after they were written.
//   - The peer is slower than its senders, and its queue is full. Then the oldest messages are dropped, and the log has a rare warning.
//
// Otherwise messages from one node to another arrive once and in order. Protocols should rely on neither.
//
// Fault model: with Config.TLS a node accepts only peers that prove their id, and sends only to the intended
// node. An attacker on the network can then delay messages and cut connections, but cannot read, alter, repeat or forge
// messages. Without TLS a node neither accepts nor keeps a plain connection beyond the loopback, unless Config.Insecure is set.
// If Config.Listener and Config.Dial bring their own TLS, their connections need the method ConnectionState, as a *tls.Conn has.
// The Listener must require a client certificate. See Config.InsecureSkipNameCheck for a shared certificate.
//
// After [transport.Identity.Renew], a node replaces each connection at a random time in the last
// 15 minutes of its old certificate. Its peers replace theirs by the end of that certificate. Messages on a connection then wait for
// about four round trips. None is lost if the peer has read the earlier messages when the certificate ends, so renew early.
//
// Limits: MaxPayload bounds frames, MaxConns and MaxHandshakes bound connections, and HandshakeTimeout, IdleTimeout
// and DialledIdleTimeout bound time. A peer has one connection to a node, the newest. Rejected connections and frames are
// counted ([Metrics]) and logged, and do not disturb other peers.
//
// A node connects to a peer when it has something to send, and sends on that connection only. The peer sends on a
// connection of its own. One goroutine for each peer writes all queued messages at once, so that many messages share a
// system call. While there is no connection, the node tries again, with growing pauses and jitter. An incoming
// connection from the peer shortens the pause. If a peer has several addresses ([Transport.LocatePeer]), the node dials
// them in turn. A peer that has failed or left is dialled rarely: see [Transport.SetDeparted], which package swim calls.
package tcp

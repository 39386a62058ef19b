// Package udp is a coterie.Transport over UDP with one socket, one goroutine and no connections, for any number of
// peers.
//
// Node b sends a datagram to node a. Some error checks are omitted.
//
//	a, err := udp.Start(udp.Config{ID: "a", Listen: "127.0.0.1:0"})
//	defer a.Close()
//	b, err := udp.Start(udp.Config{ID: "b", Listen: "127.0.0.1:0", Peers: map[coterie.NodeID]string{"a": a.Addr().String()}})
//	defer b.Close()
//
//	done := make(chan string)
//	a.Receive(func(from coterie.NodeID, payload []byte) { done <- fmt.Sprintf("%s says %s", from, payload) })
//	if err := b.Send("a", []byte("hello")); err != nil {
//		log.Fatal(err)
//	}
//	fmt.Println(<-done)
//
// Receiving a datagram does not add its sender as a peer. To reply, first call a.SetPeer("b", b.Addr().String()).
//
// Use it where messages are small, many nodes talk to many others, and the protocol tolerates loss: above all
// membership and failure detection. For the replication of a log use package tcp. For payloads of both kinds set
// Config.Stream to a transport for the payloads that do not fit into a datagram:
//
//	stream, err := tcp.Start(tcp.Config{ID: id, Listen: "10.0.0.7:7946", TLS: identity, AcceptUnknown: true})
//	...
//	t, err := udp.Start(udp.Config{
//		ID: id, Listen: stream.Addr().String(), Stream: stream, StreamIdle: 10 * time.Second,
//		Insecure: true, // datagrams have no TLS, so give swim its Keys
//	})
//
// Both transports then have the same port number, because a peer has only one address. The stream needs AcceptUnknown only for
// large payloads from nodes that are not peers yet, such as a node that joins by package swim.
//
// Guarantees: a payload arrives whole or not at all, and unaltered as far as a CRC32C can detect. A datagram for
// another node is dropped, with a rare warning. Send waits only for the kernel to copy the datagram.
//
// Fault model: payloads are lost without notice, repeated and reordered. An attacker who can reach the socket can send
// in the name of any node, and an attacker on the network can read everything. So a socket beyond the loopback needs
// Config.Insecure. Set it only on a private network, or if each protocol above authenticates and encrypts, as swim does with Keys.
package udp

// Package rpc makes calls between nodes, and its errors say whether a failed call was executed: no, perhaps, or yes.
//
// Use it between the services of a system that is written in Go. Where browsers or programs in other languages call,
// use gRPC or HTTP. For the messages of a protocol among peers, which need no response, use a coterie.Transport. An
// [Endpoint] carries unary calls over a Transport: on a lossy network, in a simulation, or beside a protocol's own
// messages.
//
// This serves one method, and calls it. Close the client and the server when you are done. Error checks are omitted.
//
//	server, err := rpc.NewServer(rpc.ServerConfig{})
//	rpc.Handle(server, "greet", func(_ context.Context, name string) (string, error) {
//		return "hello, " + name, nil
//	})
//	listener, err := net.Listen("tcp", "127.0.0.1:0")
//	go func() { _ = server.Serve(listener) }()
//
//	client, err := rpc.NewClient(rpc.ClientConfig{Addr: listener.Addr().String()})
//	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
//	defer cancel()
//	response, err := rpc.Call[string, string](ctx, client, "greet", "world")
//
// Between machines, give both sides an identity from [transport.LoadIdentity]:
//
//	server, err := rpc.NewServer(rpc.ServerConfig{ID: "orders", TLS: orders})
//	client, err := rpc.NewClient(rpc.ClientConfig{ID: "shop", TLS: shop, Peer: "orders", Addr: "10.0.0.7:7000"})
//
// A [Server] has methods, registered with [Handle], and serves them on listeners. A [Client] makes calls with [Call],
// many at a time over one connection. There are also streams in one or both directions. Each stream has its own flow
// control, so that a slow stream does not stall the others. A stream ends without an error only if its sender has ended it.
// A [Codec] encodes requests and responses, which are Go values.
// Deadlines, cancellation and errors travel with their meaning: errors.Is finds coterie.ErrOverloaded at the caller.
//
// A Client has one server, or many: with [Servers] it follows a changing list, balances its calls and avoids failed
// servers. Package membership/registry provides such lists.
//
// The caller chooses by [Semantics] how often a call may be executed when messages are lost:
//
//   - Maybe: once or not at all. The client tries once. Without a response the error is coterie.ErrUnknownOutcome.
//   - AtLeastOnce: once or more. The client tries until there is a response. Hedging needs this mode.
//   - AtMostOnce: at most once. The client tries until there is a response, and the server deduplicates by a table.
//
// The table follows Birrell and Nelson, Implementing Remote Procedure Calls, 1984, and Lee et al., RIFL, 2015. Its size
// is bounded. The server rejects a call that the table can no longer deduplicate. With ServerConfig.Journal the table
// survives a crash. In this package a "session" is the part of that table with the calls of one client. It is not a
// consensus.Session.
//
// Fault model: connections break, hang and are cut at any byte. Over an Endpoint messages are lost, repeated, delayed
// and reordered. Servers crash and lose all data that their journal has not made durable. The bytes of a peer are not
// trusted: they are checked and bounded, and a connection with invalid bytes is counted and closed. With TLS
// (mutual TLS 1.3) only nodes with a valid certificate may call. Without TLS, servers and clients stay on the loopback,
// unless their Config has Insecure.
// Package access gives callers different rights, by the token of [WithToken] or by their certificate.
//
// Limits: a server bounds the running and the waiting calls, and rejects further calls at once with ErrOverloaded.
// Shutdown drains the server. The pauses between retries grow, with jitter, and all calls of a client share one retry
// budget.
//
// Both sides count calls, errors and durations by method, take Interceptors, and carry W3C Trace Context.
//
// The wire format consists of frames with a checksum. Requests and responses have numbered fields, and a peer skips the
// fields that it does not know.
package rpc

// Package ot edits plain text by operational transformation, with a server that orders the edits.
//
// Use it for browser editors that send the operations of the npm package ot-text-unicode. Use crdt/text for long offline
// work, or without a server. For a text of 100 kB, a server needs tens of microseconds for an edit, and a few megabytes of memory.
// Package crdt/text needs an order of magnitude less time and storage; see the [benchmark results].
//
// # Protocol
//
// You carry the messages, for example over a WebSocket. [Client] follows these rules, and a browser must do the same:
//  1. Load a [Doc]: {"rev":7,"text":"hello"}.
//  2. Send one [Edit] with a new random id: {"id":"Zk3q81Lw","rev":7,"op":[5," world"],"baseSum":907060871}.
//     A retry repeats this message.
//  3. Receive the server's edits in order: the next edit has your rev, and raises it by 1.
//     Transform local edits over the edits of others, with the local edits on the left side.
//  4. The edit with your id is the confirmation. Only then send the next edit.
//
// A [Server] works alone, in memory.
// For durability make it the [coterie.StateMachine] of a Raft group, and use [Propose], [Fetch] and [Load].
//
// # The identity of a text
//
// A Server that you fill again, or restore from an older snapshot, gives the same revisions to other texts.
// So an edit names its text by a checksum, Edit.BaseSum. Server and Client reject an edit of another text with [ErrBehind].
// A browser computes the sum from the server's text at rev, without its local edits. The sum adds 21 bytes to an edit.
// A group checks sums once all its members have been up at the same time; see [Server.Upgrade].
//
// An edit without a sum passes unchecked, and [Server.Wait] keeps a client of a higher revision waiting.
// To make these clients reload too, call Restored(now, uint64(now.UnixMicro())) on a Server that starts without its newest state.
//
// # Guarantees and limits
//
// Clients without local edits have the same text at the same revision. Messages may be lost, repeated and reordered.
// An edit applies at most once. The server finds a retry in its history, and keeps nothing for a client.
// A client behind [MaxHistoryBytes] of history gets [ErrBehind], and [Client.Reload] keeps its unsent edit.
//
// Each edit copies the text, which has at most [MaxTextBytes]. Raft's default MaxCommandBytes rejects some large pastes;
// 10 MiB holds every edit. JavaScript needs revisions below 2^53, so keep the gap of a restore well below that.
// The server does not authenticate clients.
//
// [benchmark results]: https://github.com/coterie-go/coterie/blob/main/benchmarks/RESULTS.md#benchmarkotorcrdt
package ot

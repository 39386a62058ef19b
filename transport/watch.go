package transport

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/enum"
)

// PeerEvent is a change in a peer's connection that a transport reports.
type PeerEvent uint8

const (
	// PeerClosed means that the connection from the peer has closed and that the peer has not reconnected. The operating
	// system closes the connections of a process that dies, so this event comes within milliseconds of a crash. It does not
	// prove a crash: the network can break a connection too.
	PeerClosed PeerEvent = 1
	// PeerDuplicated means that two running processes use the peer's name. The peer can be the local node: then another
	// process uses its name.
	PeerDuplicated PeerEvent = 2
)

// String returns a name such as "closed".
func (p PeerEvent) String() string { return enum.Name(p, "", "closed", "duplicated") }

// PeerWatcher is an optional interface of a transport. Package tcp implements it, and so does a channel of a Mux.
//
// Raft, Paxos and a [Mux] call WatchPeers too. These two transports then keep your function beside theirs, also below a wrapper
// that passes the function on unchanged. A node that closes then passes an empty function, because nil would remove yours.
// On a transport of your own, the call replaces your function, and a node that closes passes nil.
type PeerWatcher interface {
	// WatchPeers sets the function that is called for each event, nil for none. Like the handler of Receive, the
	// function must not block, and no call of the old one is in progress when WatchPeers returns. PeerClosed comes
	// after the last payload of the connection was handled. WatchPeers returns false if the transport below a Mux
	// reports no events.
	WatchPeers(handle func(peer coterie.NodeID, event PeerEvent)) bool
}

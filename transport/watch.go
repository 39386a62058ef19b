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

// PeerWatcher is an optional interface of a transport. Package tcp implements it, and so does a channel of a [Mux].
// A channel reports no events unless the transport below its Mux is a PeerWatcher.
type PeerWatcher interface {
	// WatchPeers calls handle for each event, until stop is called or the transport is closed. PeerClosed comes after the last
	// payload of the connection was handled. Any number of functions may watch. They get each event in a fixed order.
	//
	// The function handle must not be nil, must not block, and must call neither stop nor Close. It is not running when
	// stop or Close returns. Calling stop twice is harmless.
	WatchPeers(handle func(peer coterie.NodeID, event PeerEvent)) (stop func())
}

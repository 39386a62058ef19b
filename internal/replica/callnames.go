package replica

import (
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// CallNames holds the names that keep the forwarded calls of two clusters apart. Each payload bears the name of its receiver,
// as the sender knows it. The name 0 is none.
//
// A Core of this library writes the names, and its driver reads them without a wait for the Core's sync.
// The zero value has no name. It is safe for one writer and many readers.
type CallNames struct {
	own   atomic.Uint64
	peers atomic.Pointer[map[coterie.NodeID]uint64] // the peers whose name may differ from own; a stored map never changes
}

// SetOwn sets the name of this node. It is cheap enough for each Ready.
func (n *CallNames) SetOwn(name uint64) {
	if name != n.own.Load() {
		n.own.Store(name)
	}
}

// SetPeers takes the newest handshakes, and the peers that have names of their own. All other peers share this node's name.
// It takes ownership of the map, which may be nil.
func (n *CallNames) SetPeers(handshakes *greeting.Peers, names map[coterie.NodeID]uint64) {
	if names == nil {
		names = map[coterie.NodeID]uint64{}
	}
	// A silent peer is only down, because each member of a named cluster sends handshakes.
	for _, id := range handshakes.Lacking(greeting.NamedCalls) {
		names[id] = 0
	}
	n.peers.Store(&names)
}

// Own returns the name of this node. It is 0 for a nil CallNames.
func (n *CallNames) Own() uint64 {
	if n == nil {
		return 0
	}
	return n.own.Load()
}

// Of returns the name for a payload to a peer. It is 0 for a nil CallNames.
func (n *CallNames) Of(peer coterie.NodeID) uint64 {
	if n == nil {
		return 0
	}
	if peers := n.peers.Load(); peers != nil {
		if name, ok := (*peers)[peer]; ok {
			return name
		}
	}
	return n.Own()
}

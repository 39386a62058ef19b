package consensus

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

const (
	maxStrangers = 64          // further strangers get no response until an entry expires
	strangerTime = time.Minute // how long the address of a stranger stays after its last handshake
)

// strangers holds the return addresses of nodes that are not members, and that are about to bootstrap a cluster. The mutex of the
// address book guards it.
//
// Suppose that a has a cluster, and the empty b and c start with the voters a, b and c. Without their addresses, a could not respond.
// They would take a for absent, and would bootstrap a second cluster.
type strangers struct {
	locator transport.PeerLocator
	byID    map[coterie.NodeID]*stranger
	closed  bool
}

type stranger struct {
	address string
	located bool // the transport has got the address
	expiry  *time.Timer
}

// note remembers an address, or extends its time. It calls expire on another goroutine when that time has passed.
func (s *strangers) note(id coterie.NodeID, address string, expire func()) {
	if known := s.byID[id]; known != nil && known.address == address {
		known.expiry.Reset(strangerTime)
		return
	}
	s.forget(id)
	if s.closed || len(s.byID) >= maxStrangers {
		return
	}
	if s.byID == nil {
		s.byID = map[coterie.NodeID]*stranger{}
	}
	s.byID[id] = &stranger{address: address, expiry: time.AfterFunc(strangerTime, expire)}
}

// locate offers the transport the address of a stranger, and reports whether to send again. Call it only for a node that the
// transport does not know. On a shared transport, the name may belong to a member of another group.
func (s *strangers) locate(id coterie.NodeID) bool {
	known := s.byID[id]
	if known == nil {
		return false
	}
	known.located = true
	// Without moved, a transport that could never remove the address does not take it; see transport.Locator.
	return s.locator.LocatePeer(id, []string{known.address}, false) == nil
}

func (s *strangers) forget(id coterie.NodeID) {
	known := s.byID[id]
	if known == nil {
		return
	}
	known.expiry.Stop()
	delete(s.byID, id)
	if known.located {
		_ = s.locator.LocatePeer(id, nil, false) // fails only if the transport is closed
	}
}

func (s *strangers) close() {
	s.closed = true
	for id := range s.byID {
		s.forget(id)
	}
}

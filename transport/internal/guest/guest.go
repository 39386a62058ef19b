// Package guest lets package udp tell a stream of package tcp which nodes may connect.
//
// SetPeer would do that too, but it has further effects. It replaces the address that the stream's owner has set, and it copies the
// table of all peers. And udp removes the address of an idle peer, which may still be sending.
//
// The channel of a Mux passes no guests on. They would reach all other channels too, also after their removal from these.
package guest

import "github.com/coterie-go/coterie"

// Host accepts connections from guests. A transport embeds Host under an unexported alias, so that its API does not grow.
type Host struct {
	setGuest func(id coterie.NodeID, welcome bool)
}

// NewHost returns the value to embed. The function adds or removes a guest, and must not block.
func NewHost(set func(id coterie.NodeID, welcome bool)) Host { return Host{set} }

func (h Host) guestSetter() func(coterie.NodeID, bool) { return h.setGuest }

// Setter returns the function of a transport that embeds [Host], or nil.
func Setter(t coterie.Transport) func(id coterie.NodeID, welcome bool) {
	if h, ok := t.(interface {
		guestSetter() func(coterie.NodeID, bool)
	}); ok {
		return h.guestSetter()
	}
	return nil
}

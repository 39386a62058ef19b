package tcp

import "github.com/coterie-go/coterie"

// accepts reports whether a node may connect. The caller holds t.mu.
func (t *Transport) accepts(id coterie.NodeID) bool {
	return t.cfg.AcceptUnknown || t.guests[id] || (*t.peers.Load())[id] != nil
}

// dismiss closes the connection from a node that may no longer connect. The caller holds t.mu.
func (t *Transport) dismiss(id coterie.NodeID) {
	if in := t.inbound[id]; in != nil && !t.accepts(id) {
		in.cut(errStranger)
	}
}

// SetGuest permits the connections from a node that need not be a peer, or withdraws that permission. It then closes the
// node's connection, unless the node is a peer or Config.AcceptUnknown is set. It changes no address, and does not block.
// With TLS, a guest still needs a valid certificate.
//
// A udp.Transport makes its own peers guests of its Stream. A channel of a [transport.Mux] passes no guests on, because they
// would reach all other channels too.
func (t *Transport) SetGuest(id coterie.NodeID, welcome bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if welcome {
		t.guests[id] = true
		return
	}
	delete(t.guests, id)
	t.dismiss(id)
}

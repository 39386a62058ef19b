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

// setGuest permits or forbids the connections of a node that need not be a peer. See package guest.
func (t *Transport) setGuest(id coterie.NodeID, welcome bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if welcome {
		t.guests[id] = true
		return
	}
	delete(t.guests, id)
	t.dismiss(id)
}

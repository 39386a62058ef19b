package tcp

import (
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// A first contact sends to an id from transport.At, in two steps:
//
//  1. The node says hello to that id. The listener rejects the hello, and states its real id.
//  2. The payloads go to the queue of the real id. A separate connection would replace that peer's usual connection.

const (
	maxContacts     = 256         // first contacts in progress
	contactLifetime = time.Minute // how long a peer keeps the address of a first contact
)

// errAskedForID ends a connection on which a first contact has asked for this node's id. It is not a fault.
var errAskedForID = fmt.Errorf("%w", errElsewhere)

// elsewhere returns the rejection of a hello for another node. Its text is part of the protocol: statedID reads it.
func elsewhere(self, wanted coterie.NodeID) error {
	reason := errElsewhere
	if _, ok := transport.AddressOf(wanted); ok {
		reason = errAskedForID
	}
	return fmt.Errorf("%w: this is %s, not %s", reason, self, wanted)
}

// statedID returns the listener's id from the text of elsewhere.
func statedID(rejection string, wanted coterie.NodeID) (coterie.NodeID, bool) {
	rest, begins := strings.CutPrefix(rejection, errElsewhere.Error()+": this is ")
	id, ends := strings.CutSuffix(rest, ", not "+string(wanted))
	return coterie.NodeID(id), begins && ends && id != "" && len(id) <= maxID
}

// contact queues a payload for an id that is not a peer. Only an id from transport.At is accepted.
func (t *Transport) contact(to coterie.NodeID, head, payload []byte) error {
	address, ok := transport.AddressOf(to)
	if !ok {
		return fmt.Errorf("send to %q: %w", to, transport.ErrUnknownPeer)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return fmt.Errorf("send from %s: %w", t.cfg.ID, coterie.ErrClosed)
	}
	if t.contacts[to] == nil {
		if len(t.contacts) >= maxContacts {
			t.removedDropped++
			if t.drops.Due("") {
				t.wg.Go(func() { // a slow log must not block Send
					t.cfg.Log.Warn("tcp: payloads dropped, because too many first contacts are in progress",
						"node", t.cfg.ID, "address", address, "limit", maxContacts)
				})
			}
			return nil
		}
		t.contacts[to] = newQueue(t.cfg.QueueBytes)
		t.wg.Go(func() { t.makeContact(to, address) })
	}
	t.contacts[to].push(head, payload)
	return nil
}

// makeContact dials an address once. It passes the waiting payloads to the peer at that address, or drops them.
func (t *Transport) makeContact(to coterie.NodeID, address string) {
	t.counters.dials.Add(1)
	id, err := t.identify(to, address)
	var p *peer
	t.mu.Lock()
	waiting := t.contacts[to]
	delete(t.contacts, to)
	if err == nil {
		p, err = t.adopt(id, address)
	}
	if err == nil {
		waiting.moveTo(p.queue)
	}
	waiting.dropAll()
	t.removedDropped += waiting.droppedFrames()
	t.mu.Unlock()
	if err == nil {
		if dropped := waiting.droppedFrames(); dropped > 0 {
			t.warnDropped(id, dropped)
		}
		t.absent.End(address)
		t.run(p)
	} else if t.ctx.Err() == nil {
		t.counters.dialErrors.Add(1)
		t.logContact(address, err)
	}
}

// logContact warns of a mistake at once. It warns of an absent node after a minute, because a seed may start later than this node.
func (t *Transport) logContact(address string, err error) {
	const message = "tcp: first contact failed"
	facts := []any{"node", t.cfg.ID, "address", address, "error", err}
	if !isMistake(err) {
		t.absent.Log(t.cfg.Log, address, message, facts...)
	} else if t.notices.Due("contact " + address) {
		t.cfg.Log.Warn(message, facts...)
	}
}

// identify returns the id of the node at an address. With TLS, the node's certificate must name that id.
func (t *Transport) identify(to coterie.NodeID, address string) (coterie.NodeID, error) {
	out, w, err := t.open(t.ctx, to, address, t.contactTLS(to))
	if err != nil {
		return "", err
	}
	_ = out.raw.Close()
	id, ok := statedID(w.rejection, to)
	if !ok {
		return "", fmt.Errorf("%w: %q", errRejected, w.rejection)
	}
	if t.cfg.TLS != nil {
		err = t.clientTLS(id).VerifyConnection(out.conn.(*tls.Conn).ConnectionState())
	}
	return id, err
}

// contactTLS is clientTLS without the check of the name, which identify makes when it knows the name.
func (t *Transport) contactTLS(to coterie.NodeID) *tls.Config {
	c := t.clientTLS(to)
	if c == nil {
		return nil
	}
	verify := c.VerifyConnection
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if err := verify(state); !errors.Is(err, transport.ErrIdentity) {
			return err
		}
		return nil
	}
	return c
}

// adopt gives a peer the address of a first contact, for contactLifetime. The caller holds t.mu.
func (t *Transport) adopt(id coterie.NodeID, address string) (*peer, error) {
	p := (*t.peers.Load())[id]
	switch {
	case t.closed:
		return nil, coterie.ErrClosed
	case p == nil && !t.cfg.AcceptUnknown:
		// Suppose that the node became a peer. A wrong DNS record would then let a stranger connect.
		return nil, fmt.Errorf("%s is %w; set Config.AcceptUnknown", id, errStranger)
	case p == nil:
		p = newPeer(t, id, "")
		t.add(p)
	}
	p.setContacted(address)
	if p.expiry == nil {
		p.expiry = time.AfterFunc(contactLifetime, func() { t.expire(p) })
	}
	p.expiry.Reset(contactLifetime)
	return p, nil
}

// expire withdraws the address of a first contact, and removes a peer that has no other address.
func (t *Transport) expire(p *peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p.ctx.Err() == nil && !p.setContacted("") {
		t.remove(p)
	}
}

// setContacted replaces the address from a first contact. It reports whether the peer still has an address.
func (p *peer) setContacted(address string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.contacted = address
	return p.choose(false)
}

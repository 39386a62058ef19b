package gated

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// A node that has sent no handshake may have no gate, so it gets bare messages. But a gate that knows this node's directory drops
// a bare message, and the sender would wait for its repetition. So the first messages to such a node also travel in envelopes.
// A gate keeps these copies until it has the sender's handshake.

// firstContacts has the time of the first message to each node that has sent no handshake.
type firstContacts map[coterie.NodeID]time.Time

// recent notes a message, and reports whether the receiver's handshake may still be in flight.
func (f firstContacts) recent(now time.Time, to coterie.NodeID) bool {
	first, known := f[to]
	if known {
		return now.Sub(first) < retry
	}
	if len(f) >= maxClients {
		clear(f)
	}
	f[to] = now
	return true
}

// addEnvelopes takes the sealed messages of a batch, and appends the copies. It also puts the messages to a peer without an identity
// into envelopes, because after one copy that peer drops bare messages.
func (c *Core) addEnvelopes(sends []coterie.Envelope, tag greeting.Tag) []coterie.Envelope {
	if !c.record.HasIdentity() { // no peer can know this directory
		return sends
	}
	var copies []coterie.Envelope
	for i, e := range sends {
		switch {
		case e.To == c.cfg.ID || !isBare(e.Payload):
		case c.gate.Verdict(e.To) != greeting.Unjudged:
			sends[i].Payload = tag.Wrap(e.Payload)
		case c.contacts.recent(c.now, e.To):
			e.Payload = tag.Wrap(e.Payload)
			copies = append(copies, e)
		}
	}
	return append(sends, copies...)
}

func isBare(payload []byte) bool {
	_, tag := greeting.Unwrap(payload)
	return tag == 0 && !greeting.Is(payload)
}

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

// repeatInEnvelopes takes the sealed messages of a batch, and appends the copies.
func (c *Core) repeatInEnvelopes(sends []coterie.Envelope, tag greeting.Tag) []coterie.Envelope {
	for _, e := range sends {
		if c.isBareToUnjudged(e) && c.contacts.recent(c.now, e.To) {
			e.Payload = tag.Wrap(e.Payload)
			sends = append(sends, e)
		}
	}
	return sends
}

func (c *Core) isBareToUnjudged(e coterie.Envelope) bool {
	_, tag := greeting.Unwrap(e.Payload)
	return tag == 0 && e.To != c.cfg.ID && !greeting.Is(e.Payload) && c.gate.Verdict(e.To) == greeting.Unjudged
}

package gossip

import (
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/resend"
)

// A digest lacks the messages that are still queued on the link to its sender. If each digest got them again, the copies would
// fill the link, and the later messages would expire before their turn. So a node remembers its long payloads until the receiver
// shows that it has them, or until they count as lost.

// flight is the long payloads that may still be on the link to one node.
type flight struct {
	stream   resend.Stream // by the numbers of the payloads
	payloads [][]id        // oldest first
	sent     uint64        // the number of the newest payload
	ids      map[id]bool   // the ids in payloads
	since    time.Time     // the last confirmation, or the first payload after all were confirmed
}

// flights holds the flights to the nodes that have got long payloads lately.
type flights map[coterie.NodeID]*flight

// noteSent records a payload, if it is long or waits behind a long one.
func (c *Core) noteSent(to coterie.NodeID, rumors []*rumor, bytes int) {
	f := c.flightTo(to)
	if (f == nil || len(f.payloads) == 0) && resend.IsShort(bytes) {
		return
	}
	if f == nil {
		// A confirmation also waits for the next round.
		f = &flight{stream: resend.NewStream(c.cfg.Interval, 2*c.cfg.Interval), ids: map[id]bool{}}
		c.flights[to] = f
	}
	if len(f.payloads) == 0 {
		f.since = c.now
	}
	ids := make([]id, len(rumors))
	for i, r := range rumors {
		ids[i] = r.id
		f.ids[r.id] = true
	}
	f.payloads = append(f.payloads, ids)
	f.sent++
	f.stream.SentThrough(c.now, f.sent, bytes)
}

// flightTo returns the flight to a node, or nil. After a timeout the flight is empty.
func (c *Core) flightTo(node coterie.NodeID) *flight {
	f := c.flights[node]
	if f == nil || len(f.payloads) == 0 {
		return f
	}
	bytes := f.stream.Awaited()
	if c.now.Sub(f.since) >= min(f.stream.Timeout(bytes, 0), c.cfg.Keep/2) {
		f.stream.Expired(bytes)
		f.stream.Restart()
		f.drop(len(f.payloads))
	}
	return f
}

// confirm takes the messages that a node has. The payloads before a confirmed one have arrived too, or are lost.
func (c *Core) confirm(node coterie.NodeID, has func(id) bool) {
	f := c.flights[node]
	if f == nil {
		return
	}
	for i, ids := range slices.Backward(f.payloads) {
		if has(ids[len(ids)-1]) {
			f.drop(i + 1)
			f.stream.AckedThrough(c.now, f.sent-uint64(len(f.payloads)))
			f.since = c.now
			return
		}
	}
}

// drop forgets the first n payloads.
func (f *flight) drop(n int) {
	for _, ids := range f.payloads[:n] {
		for _, m := range ids {
			delete(f.ids, m)
		}
	}
	f.payloads = slices.Delete(f.payloads, 0, n)
}

// carries reports whether a message is in flight. A nil flight is empty.
func (f *flight) carries(r *rumor) bool { return f != nil && f.ids[r.id] }

func (f *flight) full() bool { return f != nil && f.stream.Room() <= 0 }

// forget drops the flights without progress since a time.
func (all flights) forget(before time.Time) {
	maps.DeleteFunc(all, func(_ coterie.NodeID, f *flight) bool { return f.since.Before(before) })
}

// sendUnsent is sendRumors for one node, without the messages that are in flight to it.
func (c *Core) sendUnsent(kind byte, rumors []*rumor, to coterie.NodeID) {
	if f := c.flightTo(to); f != nil {
		rumors = slices.DeleteFunc(slices.Clone(rumors), f.carries)
	}
	c.sendRumors(kind, rumors, to)
}

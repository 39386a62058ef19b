package dgc

import (
	"cmp"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// With Timestamped a copy takes three messages:
//  1. msgCopy, from the sender to the receiver. The sender pins its own reference.
//  2. msgHold, from the receiver to the owner. The owner lists the receiver.
//  3. msgUnpin, from the owner to the sender.
//
// Invariant: each reference is listed, or an older reference is pinned for it. So the oldest reference is always listed.

// report is a member's newest message about an object.
type report struct {
	time  uint64 // the logical time of the member
	holds bool   // false is a tombstone, which outdates a late msgHold
}

// holders is the owner's list for one object. It has at most one report of each member, and is released when the object is freed.
type holders map[coterie.NodeID]report

func (h holders) append(b []byte) []byte {
	b = wire.AppendUvarint(b, uint64(len(h)))
	for _, id := range slices.Sorted(maps.Keys(h)) {
		b = wire.AppendBool(wire.AppendUvarint(wire.AppendString(b, id), h[id].time), h[id].holds)
	}
	return b
}

func readHolders(r *wire.Reader) holders {
	h := holders{}
	for range r.Count(3) {
		h[coterie.NodeID(r.String())] = report{r.Uvarint(), r.Bool()}
	}
	return h
}

// sendReport sends a msgHold or a msgDrop to the owner, at the next logical time.
func (c *Core) sendReport(m operation) {
	c.clock++
	m.count.generation = c.clock
	c.send(m.id.Owner, m)
}

// sendPinned counts each pin as a waiting message. That bounds the receiver's queue to an owner that is down.
func (c *Core) sendPinned(op operation) {
	c.references[op.id].pins++
	c.waitingBytes += link.Overhead
	c.send(op.peer, operation{kind: msgCopy, id: op.id, data: op.data})
}

func (c *Core) onTimestamped(from coterie.NodeID, m operation) (fits bool) {
	o, r := c.objects[m.id], c.references[m.id]
	switch {
	case m.kind == msgCopy && c.links.Knows(m.id.Owner):
		c.references[m.id] = cmp.Or(r, &reference{})
		c.references[m.id].roots++
		c.sendReport(operation{kind: msgHold, id: m.id, peer: from})
		c.out.Emit(Received{from, m.id, m.data})
	case m.kind == msgHold && o.live() && c.links.Knows(m.peer):
		c.onReport(from, m)
		c.send(m.peer, operation{kind: msgUnpin, id: m.id})
	case m.kind == msgDrop && o.live():
		c.onReport(from, m)
	case m.kind == msgDrop && m.id.Owner == c.cfg.ID: // a newer drop has overtaken this drop, and the object is freed
	case m.kind == msgUnpin && from == m.id.Owner && r != nil && r.pins > 0:
		r.pins--
		c.waitingBytes -= link.Overhead
		c.releaseIfUnused(m.id)
	default:
		return false
	}
	return true
}

func (c *Core) onReport(from coterie.NodeID, m operation) {
	o, got := c.objects[m.id], report{m.count.generation, m.kind == msgHold}
	if got.time > o.holders[from].time {
		o.holders[from] = got
	}
	for _, r := range o.holders {
		if r.holds {
			return
		}
	}
	o.holders = nil
	c.free(m.id)
}

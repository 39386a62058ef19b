package gossip

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/wire"
)

const format = 1

// Kinds of message. Each has a head: format, kind, the sender's incarnation, version and frontier, and the evicted
// nodes that the sender knows.
const (
	kindDeltas   = 1 // last number that the receiver has acknowledged, number of the first, count, each with its length
	kindState    = 2 // number of the last delta it stands for, the state
	kindAck      = 3 // incarnation of the receiver, number
	kindDigest   = 4 // the digest
	kindDiff     = 5 // the delta that the sender of a digest lacks
	kindReject   = 6 // the state, for a node that was evicted
	kindResponse = 7 // a digest that answers one, and is not answered by another

	// Nodes with the first version of this package do not know these kinds, and do not get them; see viewEntry.
	kindPart = 8  // a part of a large message
	kindGot  = 9  // which parts have arrived
	kindWant = 10 // no content: asks for the whole state, as a kindDiff
)

type head struct {
	kind              byte
	epoch             uint64
	version, frontier clock.Vector
	view              uint64 // for the sender's members; 0 from the first version of this package
	evicted           []coterie.NodeID
}

func (c *Core) head(kind byte) []byte {
	b := wire.AppendUint64([]byte{format, kind}, c.cfg.Seed)
	version := c.cfg.State.Version().Clone()
	version.Set(viewEntry, c.view)
	for _, v := range []clock.Vector{version, c.frontier} {
		p, _ := v.MarshalBinary() // never fails
		b = wire.AppendBytes(b, p)
	}
	evictions := c.stability.Evictions()
	b = wire.AppendUvarint(b, uint64(len(evictions)))
	for _, id := range evictions {
		b = wire.AppendString(b, id)
	}
	return b
}

func readHead(r *wire.Reader) (h head, err error) {
	if _, err := r.Format(format, "gossip message"); err != nil {
		return h, err
	}
	h.kind, h.epoch = r.Byte(), r.Uint64()
	for _, v := range []*clock.Vector{&h.version, &h.frontier} {
		if p := r.Bytes(); r.Err() == nil {
			if err := v.UnmarshalBinary(p); err != nil {
				return h, err
			}
		}
	}
	h.view = h.version.Get(viewEntry)
	h.version.Set(viewEntry, 0)
	for range r.Count(1) {
		h.evicted = append(h.evicted, coterie.NodeID(r.String()))
	}
	return h, r.Err()
}

const (
	maxMessage = 256 << 10 // bytes of deltas in one message; a single delta may be larger
	maxLength  = 3         // bytes of the length before a delta of at most maxMessage
)

// sendDeltas sends a peer the deltas that were not sent to it yet. If the log has dropped some of them, it asks the
// peer for its digest, unless the peer is silent. The method takeDigest then answers with the difference.
func (c *Core) sendDeltas(p *peer) {
	first, deltas, complete := c.log.Since(p.id)
	if !complete {
		if p.heard {
			p.heard = false
			c.sendDigest(p.id, kindDigest)
		}
		p.sent = c.log.Last()
		return
	}
	if skip := p.sent + 1 - min(first, p.sent+1); skip < uint64(len(deltas)) {
		first, deltas = first+skip, deltas[skip:]
	}
	room := c.room(p.id, maxMessage)
	for len(deltas) > 0 {
		n, size := 0, 0
		for n < len(deltas) && (n == 0 || size+len(deltas[n])+maxLength <= room) {
			size += len(deltas[n]) + maxLength
			n++
		}
		if size > room && p.view != 0 { // this delta needs parts, and only one message at a time is sent in parts
			n = len(deltas)
		}
		b := wire.AppendUvarint(c.head(kindDeltas), c.log.Acked(p.id))
		b = wire.AppendUvarint(wire.AppendUvarint(b, first), uint64(n))
		for _, d := range deltas[:n] {
			b = wire.AppendBytes(b, d)
		}
		c.dispatch(p.id, b, p.view != 0)
		c.metrics.DeltasSent += uint64(n)
		first, deltas = first+uint64(n), deltas[n:]
	}
	p.sent = c.log.Last()
}

// sendState sends a state, or its difference to the receiver's state.
func (c *Core) sendState(to coterie.NodeID, kind byte, state []byte, parts bool) {
	c.dispatch(to, append(wire.AppendUvarint(c.head(kind), c.log.Last()), state...), parts)
	c.metrics.StatesSent++
}

func (c *Core) sendAck(to coterie.NodeID, epoch uint64) {
	c.Send(to, wire.AppendUvarint(wire.AppendUint64(c.head(kindAck), epoch), c.log.Have(to)))
}

func (c *Core) sendDigest(to coterie.NodeID, kind byte) {
	b, err := c.cfg.State.AppendDigest(c.head(kind))
	if err != nil {
		return
	}
	p := c.peer(to)
	c.dispatch(to, b, p != nil && p.view != 0)
	c.metrics.Digests++
}

// Step handles a message. It returns an error for a malformed message, or if the sender is not a peer. It also fails if
// two texts cannot merge because both nodes have garbage-collected independently.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	c.now = now
	r := wire.NewReader(payload)
	h, err := readHead(&r)
	if err != nil {
		return fmt.Errorf("gossip: message from %s: %w", from, err)
	}
	if c.stability.Evicted(from) {
		return c.reject(from, h, &r)
	}
	p := c.peer(from)
	switch {
	case h.kind < kindDeltas || h.kind > kindWant:
		return fmt.Errorf("gossip: unknown message kind %d from %s", h.kind, from)
	case c.failed != nil:
		return nil
	case p == nil: // rejections too: a node that is not a peer must not change the members
		return fmt.Errorf("gossip: message from %s, which is no peer", from)
	case h.kind == kindReject:
		return c.rejected(from, &r)
	case h.kind == kindPart:
		whole, err := c.takePart(from, &r)
		if err != nil || whole == nil {
			return err
		}
		return c.Step(now, from, whole)
	}
	before := c.cfg.State.Version()
	if known, own := h.version.Get(c.cfg.ID), before.Get(c.cfg.ID); known > own {
		c.outdated(Outdated{By: from, Known: known, Own: own})
		return nil
	}
	c.hear(now, p, h)
	included, err := c.handle(now, p, h, &r)
	if err != nil {
		if err := c.recoverFrom(err, p, h, before); err != nil {
			return fmt.Errorf("gossip: message from %s: %w", from, err)
		}
	}
	p.matched = p.matched || c.cfg.State.Version().Covers(h.version)
	for _, id := range h.evicted {
		c.Evict(now, id)
	}
	// The peer's version report applies if the peer has the same members. If the versions of a type do not show all
	// changes, the report applies only after a comparison of the states.
	if _, compared := c.cfg.State.(comparer); h.view == c.view && (included || !compared) {
		c.stability.AckStable(from, h.version, h.frontier)
	}
	return nil
}

// hear records that a peer is reachable, and whether it runs the first version of this package.
func (c *Core) hear(now time.Time, p *peer, h head) {
	if p.wait > c.cfg.Resend && !p.resend.IsZero() { // it is back
		c.resendSoon(now, p)
	}
	p.heard, p.view = true, h.view
}

// handle handles a message of a peer. The result included is true if the local state now has everything in the
// sender's state.
func (c *Core) handle(now time.Time, p *peer, h head, r *wire.Reader) (included bool, err error) {
	switch h.kind {
	case kindDeltas:
		return false, c.takeDeltas(p, h, r)
	case kindState:
		upto := r.Uvarint()
		if err := r.Err(); err != nil {
			return false, err
		}
		if err := c.merge(p.id, r.Rest()); err != nil {
			return false, err
		}
		c.incarnation(p, h)
		c.log.Taken(p.id, upto)
		c.sendAck(p.id, h.epoch)
		return true, nil
	case kindAck:
		return false, c.takeAck(now, p, r)
	case kindDigest:
		return c.takeDigest(p, r.Rest(), true)
	case kindResponse:
		return c.takeDigest(p, r.Rest(), false)
	case kindGot:
		return false, c.takeGot(now, p.id, r)
	case kindWant:
		return false, c.takeWant(p, r)
	default: // kindDiff
		err := c.merge(p.id, r.Rest())
		return err == nil, err
	}
}

// incarnation resets the delta numbers of a peer that has restarted.
func (c *Core) incarnation(p *peer, h head) {
	if p.epoch != h.epoch {
		p.epoch = h.epoch
		c.log.Forget(p.id)
	}
}

func (c *Core) takeDeltas(p *peer, h head, r *wire.Reader) error {
	acked, first := r.Uvarint(), r.Uvarint()
	deltas := make([][]byte, 0, min(r.Len(), 64))
	for range r.Count(1) {
		deltas = append(deltas, r.Bytes())
	}
	if err := r.Done(); err != nil {
		return err
	}
	if s, ok := c.cfg.State.(checker); ok { // all, before the first is merged
		for _, d := range deltas {
			if err := s.CheckBinary(d); err != nil {
				return err
			}
		}
	}
	if !c.cfg.State.Version().Covers(h.frontier) { // a new node must begin with a state: deltas do not show collected events
		c.metrics.Gaps++
		c.sendDigest(p.id, kindDigest)
		return nil
	}
	c.incarnation(p, h)
	// The journal contains everything that an earlier incarnation of this node has acknowledged.
	c.log.Taken(p.id, acked)
	skip, ok := c.log.Accept(p.id, first, len(deltas))
	if !ok {
		c.metrics.Gaps++
	} else {
		c.metrics.Duplicates += uint64(skip)
		for i, d := range deltas[skip:] {
			if err := c.merge(p.id, d); err != nil {
				return err
			}
			c.log.Taken(p.id, first+uint64(skip+i))
			c.metrics.DeltasTaken++
		}
	}
	c.sendAck(p.id, h.epoch)
	return nil
}

func (c *Core) takeAck(now time.Time, p *peer, r *wire.Reader) error {
	epoch, upto := r.Uint64(), r.Uvarint()
	if err := r.Done(); err != nil {
		return err
	}
	if epoch != c.cfg.Seed || upto > c.log.Last() { // the ack is for an earlier incarnation
		return nil
	}
	if upto > c.log.Acked(p.id) {
		c.log.Ack(p.id, upto)
		c.resendSoon(now, p)
	}
	if c.log.Acked(p.id) == c.log.Last() {
		p.resend = time.Time{}
	}
	return nil
}

// takeDigest answers with the changes that the sender lacks. It adds its own digest if the sender may have changes that
// are missing here.
func (c *Core) takeDigest(p *peer, digest []byte, response bool) (same bool, err error) {
	mine, err := c.cfg.State.AppendDigest(nil)
	if err != nil {
		return false, err
	}
	same = bytes.Equal(mine, digest)
	if !c.busy(p.id) {
		if err := c.makeUp(p, digest, same); err != nil {
			return false, err
		}
	}
	p.agreed = same
	if response {
		c.sendDigest(p.id, kindResponse) // the sender may have missing changes, or must learn that the states agree
	}
	return same, nil
}

// makeUp sends a peer the difference to its digest. If the log has dropped deltas for the peer, the difference replaces
// all of them. An empty difference is sent, too, because the peer applies this node's version report only after a
// comparison. Only nodes with the first version of this package cannot read an empty one.
func (c *Core) makeUp(p *peer, digest []byte, same bool) error {
	diff, err := c.cfg.State.AppendDiff(nil, digest)
	if errors.Is(err, crdt.ErrBehind) { // the message is old, or the peer has missed a collection
		diff, err = c.cfg.State.AppendBinary(nil)
	}
	if err != nil {
		return err
	}
	if len(diff) > 0 {
		c.metrics.Diffs++
		c.metrics.DiffBytes += uint64(len(diff))
	}
	_, _, complete := c.log.Since(p.id)
	switch {
	case !complete:
		if len(diff) == 0 && p.view == 0 {
			if diff, err = c.cfg.State.AppendBinary(nil); err != nil {
				return err
			}
		}
		c.sendState(p.id, kindState, diff, p.view != 0)
	case len(diff) > 0 || (!same && p.view != 0):
		c.dispatch(p.id, append(c.head(kindDiff), diff...), p.view != 0)
	}
	return nil
}

// merge merges a delta or state of another node, and saves it. An empty b contains no changes.
func (c *Core) merge(from coterie.NodeID, b []byte) error {
	if len(b) == 0 {
		return nil
	}
	if err := c.cfg.State.MergeBinary(b); err != nil {
		return err
	}
	c.save(recordDelta, b)
	c.Emit(Merged{from})
	return nil
}

// reject answers an evicted node with the state from which it can begin again, but only at intervals.
func (c *Core) reject(from coterie.NodeID, h head, r *wire.Reader) error {
	if h.kind == kindGot {
		return c.takeGot(c.now, from, r)
	}
	c.metrics.Refused++
	if h.kind == kindReject || h.kind == kindAck || c.now.Before(c.rejection) || c.busy(from) {
		return nil
	}
	state, err := c.cfg.State.AppendBinary(nil)
	if err != nil {
		return err
	}
	c.rejection = c.now.Add(c.cfg.Resend)
	c.sendState(from, kindReject, state, h.view != 0)
	return nil
}

func (c *Core) rejected(from coterie.NodeID, r *wire.Reader) error {
	r.Uvarint()
	if err := r.Err(); err != nil {
		return err
	}
	state := r.Rest()
	c.Evict(c.now, c.cfg.ID)
	c.Emit(Evicted{from, state})
	return nil
}

// Describe returns a short description of a payload.
func (c *Core) Describe(payload []byte) string {
	r := wire.NewReader(payload)
	h, err := readHead(&r)
	if err != nil {
		return err.Error()
	}
	names := [...]string{"?", "deltas", "state", "ack", "digest", "diff", "refuse", "answer", "part", "got", "want"}
	name := names[0]
	if int(h.kind) < len(names) {
		name = names[h.kind]
	}
	return fmt.Sprintf("%s version=%v, %d bytes", name, h.version, r.Len())
}

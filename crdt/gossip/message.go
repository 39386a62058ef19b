package gossip

import (
	"cmp"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// Kinds of message, with the fields after the head.
const (
	kindDeltas   = 1  // last number that the receiver has acknowledged, number of the first, count, each with its length
	kindState    = 2  // number of the last delta it stands for, the state
	kindAck      = 3  // incarnation of the receiver, number
	kindDigest   = 4  // the digest
	kindDiff     = 5  // the delta that the sender of a digest lacks
	kindReject   = 6  // the state, for a node that was evicted
	kindResponse = 7  // a digest that answers one, and is not answered by another
	kindPart     = 8  // a part of a large message
	kindGot      = 9  // which parts have arrived
	kindWant     = 10 // no content: asks for the whole state, as a kindDiff

	// These kinds exist only in formatShort.
	kindMore   = 11 // the kind of a digest that was too coarse, the detail with which to repeat it
	kindTaken  = 12 // no content: the sender has the whole state of the draining receiver
	kindReport = 13 // no content; see announceReport
)

const (
	maxMessage = 256 << 10 // bytes of deltas in one message; a single delta may be larger
	maxLength  = 3         // bytes of the length before a delta of at most maxMessage
)

// sendDeltas sends a peer the deltas that were not sent to it yet. If the log has dropped some of them, it asks the
// peer for its digest, unless the peer is silent. The method takeDigest then answers with the difference.
func (c *Core) sendDeltas(p *peer) {
	first, deltas, complete := c.log.Since(p.id)
	if !complete {
		c.requestDigest(p)
		p.sent = c.log.Last()
		return
	}
	if skip := p.sent + 1 - min(first, p.sent+1); skip < uint64(len(deltas)) {
		first, deltas = first+skip, deltas[skip:]
	}
	room := c.room(p.link, maxMessage)
	for len(deltas) > 0 {
		n, size := 0, 0
		for n < len(deltas) && (n == 0 || size+len(deltas[n])+maxLength <= room) {
			size += len(deltas[n]) + maxLength
			n++
		}
		if size > room { // this delta needs parts, and only one message at a time is sent in parts
			n = len(deltas)
		}
		b := wire.AppendUvarint(c.head(p.link, kindDeltas), c.log.Acked(p.id))
		b = wire.AppendUvarint(wire.AppendUvarint(b, first), uint64(n))
		for _, d := range deltas[:n] {
			b = wire.AppendBytes(b, d)
		}
		c.dispatch(p.link, b)
		c.metrics.DeltasSent += uint64(n)
		p.inflight.SentThrough(c.now, first+uint64(n)-1, len(b))
		first, deltas = first+uint64(n), deltas[n:]
	}
	p.sent = c.log.Last()
}

// sendState sends a state, or its difference to the receiver's state.
func (c *Core) sendState(to link, kind byte, state []byte) {
	c.dispatch(to, append(wire.AppendUvarint(c.head(to, kind), c.log.Last()), state...))
	c.metrics.StatesSent++
}

func (c *Core) sendAck(to link) {
	c.Send(to.id, wire.AppendUvarint(wire.AppendUint64(c.head(to, kindAck), to.epoch), c.log.Have(to.id)))
}

// Step handles a message. It returns an error for a malformed message, for a message of another group, or if two texts cannot
// merge because both nodes have garbage-collected independently. Without Config.Dynamic it also fails if the sender is not a peer.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	c.now = now
	message, err := c.group.Cut(payload)
	if err != nil {
		return fmt.Errorf("gossip: message from %s: %w", from, err)
	}
	return c.step(now, from, message)
}

// step handles a message of this group. A message that was joined from parts has no name of its own, because each part had it.
func (c *Core) step(now time.Time, from coterie.NodeID, message []byte) error {
	h, r, err := c.open(message)
	if err != nil {
		return fmt.Errorf("gossip: message from %s: %w", from, err)
	}
	if h.view == 0 { // such a sender reads neither parts nor empty differences
		return fmt.Errorf("gossip: %w", &greeting.TooOldError{Peer: from, Release: "1"})
	}
	if c.stability.Evicted(from) {
		return c.reject(from, h, &r)
	}
	p := c.peer(from)
	switch {
	case h.kind < kindDeltas || h.kind > kindReport || (h.kind > kindWant && !h.short):
		return fmt.Errorf("gossip: unknown message kind %d from %s", h.kind, from)
	case c.failed != nil:
		return nil
	case p == nil && c.cfg.Dynamic: // nodes learn of a member at different times
		return nil
	case p == nil: // rejections too: a node that is not a peer must not change the members
		return fmt.Errorf("gossip: message from %s, which is no peer", from)
	case h.kind == kindReject:
		return c.rejected(from, &r)
	case c.stopIfOutdated(from, h):
		return nil
	}
	met := c.hear(now, p, h)
	c.chooseSource()
	switch {
	// Suppose that this node has restarted with an empty state. A difference for its previous incarnation would pass for
	// the sender's whole state, and end CatchUp or the sender's Drain. The response names the current incarnation.
	case h.offer, h.short && h.receiver != c.cfg.Seed:
		c.sendAck(p.link)
	case h.kind == kindPart:
		whole, err := c.takePart(p.link, &r)
		if err != nil || whole == nil {
			return err
		}
		return c.step(now, from, whole)
	default:
		if err := c.take(now, p, &h, &r); err != nil {
			return fmt.Errorf("gossip: message from %s: %w", from, err)
		}
	}
	if met && c.awaits(p) {
		c.compare(p)
	}
	for _, id := range h.evicted { // last, because it moves the peers
		c.Evict(now, id)
	}
	return nil
}

// hear records that a peer is reachable, and how to encode messages to it. It reports whether the incarnation is new.
func (c *Core) hear(now time.Time, p *peer, h head) (met bool) {
	met = p.epoch != h.epoch
	if met {
		c.restartCatchUp()
	}
	if met && p.epoch != 0 {
		c.onRestart(p)
	}
	if p.wait > c.cfg.Resend && !p.resend.IsZero() { // it is back
		c.resendSoon(now, p)
	}
	p.heard = true
	p.epoch = h.epoch
	p.view = h.view
	p.sketches = h.sketches
	if h.short {
		p.catchingUp = h.catchingUp
	}
	// A later message of formatLong changes nothing. It shows only that its sender had not heard from this node yet.
	if !p.short && (h.short || h.offer) {
		p.short = true
		delete(c.out, p.id) // parts in the other format may never arrive
	}
	return met
}

// onRestart forgets the previous incarnation of a peer.
func (c *Core) onRestart(p *peer) {
	c.log.Forget(p.id)
	delete(c.out, p.id)
	if p.view == dynamicView { // without a journal it has lost the acknowledged deltas
		c.log.Remove(p.id)
		c.log.Add(p.id)
	}
	p.link = link{id: p.id}
	p.sent = c.log.Acked(p.id)
	p.inflight.Restart()
}

// take handles the content of a message, and then the sender's version.
func (c *Core) take(now time.Time, p *peer, h *head, r *wire.Reader) error {
	c.completeReport(p.link, h)
	p.sum = cmp.Or(h.sum, p.sum)
	_, compared := c.cfg.State.(comparer)
	if !compared {
		c.before.CopyFrom(lentVersion(c.cfg.State))
	}
	included, err := c.handle(now, p, *h, r)
	if err != nil && !compared {
		err = c.recoverFrom(err, p, *h, c.before)
	}
	if err != nil {
		return err
	}
	covered := included
	if h.reported {
		p.version = h.version
		covered = c.cfg.State.Version().Covers(h.version)
	}
	p.matched = p.matched || covered
	if included && covered {
		c.onIncluded(p, *h)
	}
	// The peer's version report applies if the peer has the same members. If the versions of a type do not show all
	// changes, the report applies only after a comparison of the states.
	if h.reported && h.view == c.view && (included || !compared) {
		c.stability.AckStable(p.id, h.version, h.frontier)
	}
	return nil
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
		c.log.Taken(p.id, upto)
		c.sendAck(p.link)
		return true, nil
	case kindAck:
		return false, c.takeAck(now, p, r)
	case kindDigest, kindResponse:
		return c.takeDigest(p, h, r.Rest())
	case kindReport:
		return false, r.Done()
	case kindMore:
		return false, c.takeMore(p, r)
	case kindTaken:
		if err := r.Done(); err != nil {
			return false, err
		}
		c.finish(c.draining, nil)
		return false, nil
	case kindGot:
		return false, c.takeGot(now, p.id, r)
	case kindWant:
		return false, c.takeWant(p, r)
	default: // kindDiff
		err := c.merge(p.id, r.Rest())
		return err == nil, err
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
	// A new node must begin with a state, because deltas do not show collected events.
	if h.frontier.Len() > 0 && !c.cfg.State.Version().Covers(h.frontier) {
		c.metrics.Gaps++
		if c.mayAsk(p) {
			c.compare(p)
		}
		return nil
	}
	// The state contains all acknowledged deltas, even if this node has forgotten their numbers; see onRestart.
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
	c.sendAck(p.link)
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
		p.inflight.AckedThrough(now, upto)
		c.resendSoon(now, p)
	}
	if c.log.Acked(p.id) == c.log.Last() {
		p.resend = time.Time{}
	}
	return nil
}

// merge merges a delta or state of another node, and saves it. An empty b contains no changes.
func (c *Core) merge(from coterie.NodeID, b []byte) error {
	if len(b) == 0 {
		return nil
	}
	c.summaries.changed()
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
	if h.kind == kindReject || (h.kind == kindAck && !h.offer) || c.now.Before(c.rejection) || c.busy(from) {
		return nil
	}
	state, err := appendEntries(nil, c.cfg.State)
	if err != nil {
		return err
	}
	c.rejection = c.now.Add(c.cfg.Resend)
	c.sendState(link{id: from, epoch: h.epoch, view: h.view, short: h.short || h.offer}, kindReject, state)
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
	message, foreign := c.group.Cut(payload)
	h, r, err := c.open(message)
	if err := cmp.Or(foreign, err); err != nil {
		return err.Error()
	}
	names := [...]string{"?", "deltas", "state", "ack", "digest", "diff", "refuse", "answer", "part", "got", "want", "more", "taken", "report"}
	name := names[0]
	if int(h.kind) < len(names) {
		name = names[h.kind]
	}
	switch {
	case h.offer:
		return "offer"
	case !h.reported:
		return fmt.Sprintf("%s, %d bytes", name, r.Len())
	}
	return fmt.Sprintf("%s version=%v, %d bytes", name, h.version, r.Len())
}

package gossip

import (
	"errors"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/wire"
)

// A comparison of two states takes these steps. In formatShort the digests are summaries. The first summary is only a
// hash, and its receiver asks for more detail until it can compute the difference.
//
//	a → b: kindDigest
//	b → a: kindDiff with the changes that a lacks, and kindResponse
//	a → b: kindDiff with the changes that b lacks

// compare begins a comparison with a peer.
func (c *Core) compare(p *peer) {
	if !p.short {
		c.sendOffer(p.id)
	}
	due := c.mayAddress(p)
	if due && c.awaitsSource() {
		due = c.source.ask(p.id, c.now, c.cfg.Resend)
	}
	if due {
		c.sendDigest(p, kindDigest, 0)
	}
}

// requestDigest asks for the digest of a peer that needs a difference instead of deltas.
func (c *Core) requestDigest(p *peer) {
	if !p.heard || c.sending(p.id, kindState) || !c.mayAsk(p) {
		return
	}
	p.heard = false
	if p.short {
		c.sendMore(p, kindResponse, 0)
	} else {
		c.compare(p)
	}
}

// mayAsk limits the comparisons that deltas cause to one in each Config.Resend, and notes the time.
func (c *Core) mayAsk(p *peer) bool {
	if c.now.Sub(p.asked) < c.cfg.Resend {
		return false
	}
	p.asked = c.now
	return true
}

func (c *Core) sendMore(p *peer, kind byte, detail uint64) {
	c.Send(p.id, wire.AppendUvarint(append(c.head(p.link, kindMore), kind), detail))
}

// mayAddress reports whether a peer may get other messages than offers and responses.
func (c *Core) mayAddress(p *peer) bool {
	switch {
	// Suppose that the peer's address leads to an unnamed node, which accepts each name. That node would merge formatLong.
	// It ignores the content of formatShort, which is for an incarnation that has shown this group's name.
	case c.group.Strict():
		return p.short
	// formatLong grows with the past writers, and does not name the receiver's incarnation.
	case c.cfg.Dynamic:
		return p.epoch != 0
	}
	return true
}

// digest returns the digest in the shortest form that a node can read.
func (c *Core) digest(to link, detail uint64) ([]byte, error) {
	switch {
	case to.sketches && c.sketches():
		return c.summaries.sketch(detail)
	case to.short:
		return c.summaries.appendSummary(nil, detail)
	}
	return c.summaries.digest()
}

func (c *Core) sendDigest(p *peer, kind byte, detail uint64) {
	if c.receiving(p.id) || c.sending(p.id, kind) {
		return
	}
	digest, err := c.digest(p.link, detail)
	if err != nil {
		return
	}
	c.dispatch(p.link, append(c.head(p.link, kind), digest...))
	c.metrics.Digests++
}

// takeDigest responds with the changes that the sender lacks. To a kindDigest it adds its own digest, because the sender
// may have missing changes, or must learn that the states agree.
func (c *Core) takeDigest(p *peer, h head, digest []byte) (same bool, err error) {
	busy := c.busy(p.id)
	var d difference
	if !busy {
		if d, err = c.difference(h, digest); err != nil {
			return false, err
		}
	}
	p.agreed = d.same
	if d.more > 0 {
		c.sendMore(p, h.kind, d.more)
		return false, nil
	}
	if !busy {
		c.makeUp(p, d)
	}
	if h.kind == kindDigest && (d.same || !c.awaitsSource() && !c.receivesState()) {
		var detail uint64
		if !d.same && !c.busy(p.id) { // a large summary would wait for the transfer, and be stale then
			detail = 1
		}
		c.sendDigest(p, kindResponse, detail)
	}
	return d.same, nil
}

// difference is the result of comparing the local state with a peer's digest.
type difference struct {
	same    bool   // the states are equal
	missing []byte // the changes that the peer lacks
	more    uint64 // if not 0, there is no result yet, and the comparison needs a summary with this detail
}

func (c *Core) difference(h head, digest []byte) (d difference, err error) {
	if h.short {
		d.missing, d.same, d.more, err = c.summaries.missing(digest)
	} else {
		d.missing, d.same, err = c.summaries.compareDigest(digest)
	}
	if errors.Is(err, crdt.ErrBehind) { // the message is old, or the peer has missed a collection
		d.missing, err = appendEntries(nil, c.cfg.State)
	}
	return d, err
}

// takeMore repeats a digest with more detail.
func (c *Core) takeMore(p *peer, r *wire.Reader) error {
	kind, detail := r.Byte(), r.Uvarint()
	if kind != kindDigest && kind != kindResponse {
		r.Fail("kind %d is not a digest", kind)
	}
	if err := r.Done(); err != nil {
		return err
	}
	if kind == kindDigest || !c.awaitsSource() {
		c.sendDigest(p, kind, detail)
	}
	return nil
}

// makeUp sends a peer the difference to its digest. If the log has dropped deltas for the peer, the difference replaces
// all of them. An empty difference is sent, too, because the peer applies this node's version report only after a
// comparison.
func (c *Core) makeUp(p *peer, d difference) {
	if len(d.missing) > 0 {
		c.metrics.Diffs++
		c.metrics.DiffBytes += uint64(len(d.missing))
	}
	_, _, complete := c.log.Since(p.id)
	switch {
	case !complete:
		c.sendState(p.link, kindState, d.missing)
	case len(d.missing) > 0 || !d.same:
		c.dispatch(p.link, append(c.head(p.link, kindDiff), d.missing...))
	}
}

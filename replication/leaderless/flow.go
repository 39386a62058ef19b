package leaderless

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/resend"
)

// request sends the request of an operation, unless a copy is in flight, or the window to the node is full. It reports whether
// it has sent a request that was not in flight.
func (c *Core) request(p *peer, m *message, early bool) (sent bool) {
	if p.link == nil {
		p.link = resend.NewLink(c.cfg.Resend, c.cfg.HintAfter)
	}
	bytes := len(m.key) + len(m.value) + len(m.context) + len(m.set)
	// A request must not overtake another request that waits for this node's disk. Its response would count as proof that the
	// other request is lost, and a saturated link would fill with copies.
	early = early && c.batches >= p.earlyFrom
	sent = p.link.Offer(c.now, m.op, bytes)
	if sent && !early {
		p.earlyFrom = c.batches + 1
	}
	if sent {
		c.send(p, m, early)
	}
	switch id, due := p.link.Probe(c.now); {
	case !due:
	case m.kind == msgStore && !m.more && p.link.ServesAsProbe(m.op, bytes):
		c.send(p, m, early)
	default:
		c.send(p, &message{kind: msgGet, op: id}, false) // it must not overtake a request that waits for this node's disk
	}
	return sent
}

// withdraw takes the requests of a finished operation out of the queues before the windows.
func (o *op) withdraw() {
	from := func(p *peer) {
		if p != nil && p.link != nil {
			p.link.Withdraw(o.number)
		}
	}
	from(o.peer)
	if o.spot != nil {
		for _, p := range o.spot.peers {
			from(p)
		}
	}
	for _, s := range o.standIn {
		from(s.peer)
	}
}

// noteResponse takes the request of an operation out of the window to a node.
func (c *Core) noteResponse(p *peer, number uint64) {
	if p.link == nil {
		return
	}
	if p.link.InFlight(number) {
		p.progressAt = c.now
	}
	p.link.Responded(c.now, number)
}

// sendDue sends a node the requests that were lost, and the requests for which its window has room now.
func (c *Core) sendDue(p *peer) {
	if p.link == nil {
		return
	}
	for number, lost := range p.link.Due() {
		if o := c.ops.byNumber[number]; o != nil && slices.Contains(o.awaited(), p) {
			o.again = o.again || lost
			o.lost = o.lost || lost
			c.ask(o)
		}
	}
}

// awaited returns the nodes whose response an operation lacks.
func (o *op) awaited() (nodes []*peer) {
	switch {
	case o.kind > opDelete:
		return []*peer{o.peer}
	case o.kind == opPut && !o.minted && o.minter == nil:
		return nil
	case o.kind == opPut && !o.minted:
		return []*peer{o.minter}
	}
	for place := range (o.asked &^ (o.acked | o.nacked)).All() {
		nodes = append(nodes, o.spot.peers[place])
	}
	for _, s := range o.standIn {
		if !o.acked.Has(s.place) && !s.rejected {
			nodes = append(nodes, s.peer)
		}
	}
	return nodes
}

// silence returns how long an operation has waited, and how much of that time the transfer of its requests may need.
//
// The time behind other requests does not count while their link makes progress. Otherwise a saturated link would fail writes
// that are only queued. But half of Config.Grace bounds the whole time, as it bounds Config.Timeout.
func (c *Core) silence(o *op) (waited, transfer time.Duration) {
	for _, p := range o.awaited() {
		if p.link == nil {
			continue
		}
		inFlight, waits := p.link.InFlight(o.number), p.link.Waits(o.number)
		if inFlight {
			transfer = max(transfer, p.link.Transfer())
		}
		// The node may ignore this request and answer others. The operation must then time out.
		o.lost = o.lost || !inFlight && !waits
		// A write whose client has left must not wait for room, or such writes would pile up. It leaves a hint.
		if queued := inFlight || !o.told; queued && !o.lost && p.progressAt.After(o.moved) {
			o.moved = p.progressAt
		}
	}
	if age := c.now.Sub(o.started); age >= c.cfg.Grace/2 {
		return age, 0
	}
	return c.now.Sub(o.moved), transfer
}

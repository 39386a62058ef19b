package scuttlebutt

import (
	"cmp"
	"slices"

	"github.com/coterie-go/coterie"
)

// gossip sends a digest to a random peer. If the digest cannot name all peers, the next digest continues after it.
func (c *Core) gossip() {
	if len(c.peers) == 0 {
		return
	}
	p := newPacket(kindDigest, c.cfg.MaxPacket)
	p.addMark(c.own)
	for range c.peers {
		if !p.addMark(c.peers[c.cursor]) {
			break
		}
		c.cursor = (c.cursor + 1) % len(c.peers)
	}
	c.send(c.peers[c.rand.IntN(len(c.peers))].owner, p)
}

// push sends the entries that a peer lacks. The entries of one owner must go oldest first, to keep the invariant.
func (c *Core) push(to coterie.NodeID, digest []state) {
	var lags []lag
	for _, theirs := range digest {
		ours := c.states[theirs.owner]
		if ours == c.own {
			c.outdo(theirs.mark)
		}
		if ours != nil && theirs.before(ours.mark) {
			l := lag{delta: ours.since(theirs.mark)}
			if theirs.generation == ours.generation {
				l.versions = ours.version - theirs.version
			}
			lags = append(lags, l)
		}
	}
	c.order(lags)
	p := newPacket(kindDeltas, c.cfg.MaxPacket)
	for _, l := range lags {
		if !p.addDelta(l.delta) {
			c.metrics.Full++
			break
		}
	}
	c.send(to, p)
}

// lag is the part of one owner's state that a peer lacks.
type lag struct {
	delta    state
	versions uint64 // that the peer is behind, with the overwritten ones; 0 if it has not heard of the generation
}

// order decides which owners get the space in a packet. Half of the packets begin with the restarted owners and continue with
// the smallest lag. So a rare change spreads fast, however many owners are busy. The other packets take the owners by chance,
// so that a large lag has its share too. The paper's scuttle-depth order, the largest lag first, starves the quiet owners.
func (c *Core) order(lags []lag) {
	c.rand.Shuffle(len(lags), func(i, j int) { lags[i], lags[j] = lags[j], lags[i] })
	if len(lags) > 1 && c.rand.IntN(2) == 0 {
		slices.SortStableFunc(lags, func(a, b lag) int { return cmp.Compare(a.versions, b.versions) })
	}
}

// pull asks for the states of which the peer has more.
func (c *Core) pull(from coterie.NodeID, digest []state) {
	p := newPacket(kindRequest, c.cfg.MaxPacket)
	for _, theirs := range digest {
		if ours := c.states[theirs.owner]; ours != nil && ours.before(theirs.mark) {
			p.addMark(ours)
		}
	}
	c.send(from, p)
}

// merge applies the entries that follow a mark. It ignores entries that would leave a gap: they answer a digest from
// before a restart.
func (c *Core) merge(delta state) {
	s := c.states[delta.owner]
	switch {
	case s == nil:
		return
	case s == c.own:
		c.outdo(delta.mark)
		return
	case delta.generation > s.generation && delta.version == 0:
		c.reset(s, delta.generation)
	case delta.generation != s.generation || delta.version > s.version:
		return
	}
	for _, e := range delta.entries {
		if e.version > s.version && s.fits(e.key) {
			c.put(s, e)
		}
	}
}

// outdo begins a higher generation if a peer has a newer mark of this node, from an earlier incarnation.
func (c *Core) outdo(heard mark) {
	if c.own.before(heard) {
		c.metrics.Outdated++
		const maxStep = 1 << 24 // the step is random, because an earlier incarnation may have outdone the same mark
		c.own.renew(min(heard.generation+1+c.rand.Uint64N(maxStep), maxNumber))
	}
}

func (c *Core) send(to coterie.NodeID, p packet) {
	if len(p.bytes) > headerSize {
		c.metrics.Sent++
		c.metrics.SentBytes += uint64(len(p.bytes))
		c.out.Send(to, p.bytes)
	}
}

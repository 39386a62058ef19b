package gossip

import (
	"cmp"
	"slices"

	"github.com/coterie-go/coterie"
)

// digestRound sends a digest of the messages heard lately to some nodes, which send back the messages that this node
// lacks. If back is true, they also send their own digest, to get the messages that they lack.
func (c *Core) digestRound(to []coterie.NodeID, back bool) {
	if c.cfg.Mode != Pull && len(c.store.kept()) == 0 {
		return
	}
	payload := c.digest(back)
	for _, id := range to {
		c.out.Send(id, payload)
		c.metrics.Digests++
	}
}

// digest encodes which messages were heard lately. If that does not fit into one message, the digest covers a random
// part of the sources: there are more rounds.
func (c *Core) digest(asks bool) []byte {
	all := c.lately()
	size := 0
	for _, h := range all {
		size += len(h.node) + sourceBytes + min(len(h.spans), digestSpans)*spanBytes
	}
	var of share
	if size > maxChunk {
		of.parts = 1 + 2*uint64(size)/maxChunk // no part is then twice as long as the usual part
		of.part = c.rng.Uint64N(of.parts)
		all = slices.DeleteFunc(all, func(h *heard) bool { return !of.has(h.source) })
	}
	return encodeDigest(asks, of, all)
}

// The bytes of a source and of a span in a digest, or a little more.
const (
	sourceBytes = 12
	spanBytes   = 8
)

// lately returns the sources whose messages other nodes may still keep: the sources that were active within twice
// Config.Keep.
func (c *Core) lately() []*heard {
	var all []*heard
	for _, h := range c.store.order {
		if c.now.Sub(h.active) <= 2*c.cfg.Keep {
			all = append(all, h)
		}
	}
	return all
}

// onDigest sends the messages that the other node lacks, if its link has room.
func (c *Core) onDigest(from coterie.NodeID, m *message) {
	has := make(map[source][]span, len(m.digests))
	for _, d := range m.digests {
		has[d.source] = d.spans
	}
	c.confirm(from, func(sent id) bool { return covers(has[sent.source], sent.number) })
	if f := c.flightTo(from); !f.full() {
		c.sendRumors(kindGive, c.lacking(m.share, has, f), from)
	}
	if m.asks {
		c.out.Send(from, c.digest(false))
		c.metrics.Digests++
	}
}

// lacking returns the oldest messages that are neither in a digest nor in flight, as many as one payload holds: there are more rounds.
func (c *Core) lacking(part share, has map[source][]span, f *flight) []*rumor {
	var missing, lacks []*rumor
	for source, kept := range c.store.bySource {
		if part.has(source) {
			missing = appendMissing(missing, kept, has[source], f)
		}
	}
	slices.SortFunc(missing, func(a, b *rumor) int { return cmp.Compare(a.arrival, b.arrival) })
	size := 0
	for _, r := range missing {
		if c.cfg.Mode == Lazy && c.now.Sub(r.came) < c.cfg.Graft {
			break // it is probably still in progress along the tree, as are those after it
		}
		if size += r.size(); size > maxChunk && len(lacks) > 0 {
			break
		}
		lacks = append(lacks, r)
	}
	return lacks
}

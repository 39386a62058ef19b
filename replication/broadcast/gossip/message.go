package gossip

import (
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// A message is: format byte | kind | fields.
const (
	format = 1

	kindTell   = 1 // messages; the sender wants to know which of them the receiver had already
	kindKnown  = 2 // the response to a Tell: the messages that were known
	kindDigest = 3 // the ids that the sender has heard of lately; the sender wants the messages that it lacks
	kindGive   = 4 // messages that answer a Digest or a Graft
	kindEager  = 5 // messages, along the tree
	kindIHave  = 6 // messages that the sender has
	kindGraft  = 7 // messages that the sender wants, and from now on by Eager
	kindPrune  = 8 // the sender wants no more Eager
	kindPart   = 9 // a Digest of a part of the sources, where there are many

	maxNumber = 1 << 62
	maxHops   = 1 << 20
	maxParts  = 1 << 30
)

// digest is the set of messages that were heard of one source.
type digest struct {
	source
	spans []span
}

// share is a part of all sources; the zero value is all of them.
type share struct{ part, parts uint64 }

func (s share) has(of source) bool {
	return s.parts == 0 || (xxhash.Sum64String(string(of.node))^of.epoch)%s.parts == s.part
}

// message is every payload of the package; which fields count depends on its kind.
type message struct {
	kind    byte
	rumors  []rumor
	ids     []id
	asks    bool  // Digest: the receiver shall send its own
	share   share // Digest: the sources that it covers
	digests []digest
}

func encodeRumors(kind byte, rumors []*rumor) []byte {
	size := 16
	for _, r := range rumors {
		size += len(r.body) + len(r.node) + 40
	}
	b := append(make([]byte, 0, size), format, kind)
	b = wire.AppendUvarint(b, uint64(len(rumors)))
	for _, r := range rumors {
		b = appendID(b, r.id)
		b = wire.AppendUvarint(b, uint64(r.hops))
		b = wire.AppendBytes(b, r.body)
	}
	return b
}

func appendID(b []byte, m id) []byte {
	b = wire.AppendUint64(wire.AppendString(b, m.node), m.epoch)
	return wire.AppendUvarint(b, m.number)
}

func encodeIDs(kind byte, ids []id) []byte {
	b := append(make([]byte, 0, 4+len(ids)*24), format, kind)
	b = wire.AppendUvarint(b, uint64(len(ids)))
	for _, m := range ids {
		b = appendID(b, m)
	}
	return b
}

func encodeDigest(asks bool, of share, all []*heard) []byte {
	b := append(make([]byte, 0, 24+len(all)*32), format, kindDigest)
	b = wire.AppendBool(b, asks)
	if of.parts > 0 {
		b[1] = kindPart
		b = wire.AppendUvarint(wire.AppendUvarint(b, of.part), of.parts)
	}
	b = wire.AppendUvarint(b, uint64(len(all)))
	for _, h := range all {
		b = wire.AppendUint64(wire.AppendString(b, h.node), h.epoch)
		spans := h.listed()
		b = wire.AppendUvarint(b, uint64(len(spans)))
		last := uint64(0)
		for _, s := range spans {
			b = wire.AppendUvarint(wire.AppendUvarint(b, s.first-last), s.last-s.first)
			last = s.last
		}
	}
	return b
}

func decode(payload []byte) (message, error) {
	r := wire.NewReader(payload)
	if _, err := r.Format(format, "gossip message"); err != nil {
		return message{}, err
	}
	m := message{kind: r.Byte()}
	switch m.kind {
	case kindTell, kindGive, kindEager:
		n := r.Count(12)
		m.rumors = make([]rumor, 0, n)
		for range n {
			m.rumors = append(m.rumors, rumor{id: readID(&r), hops: r.Int(maxHops), body: r.Bytes()})
		}
	case kindKnown, kindIHave, kindGraft:
		n := r.Count(10)
		m.ids = make([]id, 0, n)
		for range n {
			m.ids = append(m.ids, readID(&r))
		}
	case kindDigest, kindPart:
		m.asks = r.Bool()
		if m.kind == kindPart {
			m.kind, m.share = kindDigest, share{r.Uvarint(), r.Uvarint()}
			if m.share.part >= m.share.parts || m.share.parts > maxParts {
				r.Fail("part %d of %d", m.share.part, m.share.parts)
			}
		}
		n := r.Count(10)
		m.digests = make([]digest, 0, n)
		for range n {
			m.digests = append(m.digests, readDigest(&r))
		}
	case kindPrune:
	default:
		r.Fail("kind %d", m.kind)
	}
	return m, r.Done()
}

func readSource(r *wire.Reader) source {
	s := source{node: coterie.NodeID(r.String()), epoch: r.Uint64()}
	if s.node == "" {
		r.Fail("message of nobody")
	}
	return s
}

func readID(r *wire.Reader) id {
	m := id{source: readSource(r), number: r.Uvarint()}
	if m.number == 0 || m.number > maxNumber {
		r.Fail("number %d", m.number)
	}
	return m
}

func readDigest(r *wire.Reader) digest {
	d := digest{source: readSource(r)}
	last := uint64(0)
	n := r.Count(2)
	d.spans = make([]span, 0, n)
	for i := range n {
		gap, more := r.Uvarint(), r.Uvarint()
		if gap == 0 || i > 0 && gap == 1 || gap > maxNumber || more > maxNumber || last+gap+more > maxNumber {
			r.Fail("span after %d", last)
			return d
		}
		d.spans = append(d.spans, span{last + gap, last + gap + more})
		last += gap + more
	}
	return d
}

// Describe returns a short description of a message.
func (c *Core) Describe(payload []byte) string {
	payload, _ = c.group.Cut(payload) // a message of another group has a description too
	m, err := decode(payload)
	if err != nil {
		return fmt.Sprintf("not gossip's: %v", err)
	}
	var b strings.Builder
	b.WriteString([]string{"", "Tell", "Known", "Digest", "Give", "Eager", "IHave", "Graft", "Prune"}[m.kind])
	if m.asks {
		b.WriteString(" asks")
	}
	if m.share.parts > 0 {
		fmt.Fprintf(&b, " part %d of %d", m.share.part, m.share.parts)
	}
	for _, r := range m.rumors {
		fmt.Fprintf(&b, " %s/%d hops=%d(%dB)", r.node, r.number, r.hops, len(r.body))
	}
	for _, i := range m.ids {
		fmt.Fprintf(&b, " %s/%d", i.node, i.number)
	}
	for _, d := range m.digests {
		fmt.Fprintf(&b, " %s%v", d.node, d.spans)
	}
	return b.String()
}

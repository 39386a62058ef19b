package broadcast

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// A payload or record is: format byte | kind | group (4 bytes) | fields. The group is a checksum of the order and the
// ids of all nodes. Nodes that do not agree on them would misread each other's numbers. A node is written as its place;
// see generations.go.
const (
	format = 1

	kindData     = 1 // messages; the record of a node that took them is the same
	kindAck      = 2 // which messages a node has
	kindPrepare  = 3 // and the record of the promise
	kindPromise  = 4
	kindPropose  = 5 // and the record of having accepted it
	kindAccepted = 6
	kindReject   = 7
	kindDecide   = 8 // and the record of the decision
	kindNeed     = 9
	kindJump     = 10 // and the record of having jumped

	kindDone  = 11 // records only, from here on
	kindBound = 12
	kindState = 13

	kindDirectory = 14 // see identity.go

	maxNumber = 1 << 62 // the limit for numbers of messages, rounds and ballots
	maxSpans  = 64      // the most spans beyond a gap that an Ack names
)

// span is the numbers of one origin's messages from first to last.
type span struct {
	origin      int
	first, last uint64
}

// item is one message in a Data.
type item struct {
	number uint64
	after  []uint64 // Causal: how many of each origin come before it
	body   []byte
}

// batch is the messages of one origin in a Data. The receiver will never get the messages below low that it lacks.
type batch struct {
	origin int
	low    uint64
	items  []item
}

// message is every payload and record of the package; which fields count depends on its kind.
type message struct {
	kind        byte
	group       uint32
	batches     []batch
	spans       []span // Ack: the first span of an origin begins at 1; Done: the delivered or confirmed messages
	asks        bool   // Ack: the sender wants one back
	ballot      uint64
	round       uint64 // Ack, Promise, Need: rounds decided; Propose, Accepted: the round; Decide: the first; Jump: the last
	last        uint64 // Decide: rounds that the sender knows to be decided
	cuts        [][]uint64
	inner       accepted // Promise, State: the proposal that the sender has accepted
	state       state    // State
	owner       coterie.NodeID
	directories []greeting.Directory // Directory: the owner's, then by place
}

// accepted is the last proposal that a node has accepted.
type accepted struct {
	round, ballot uint64
	cut           []uint64 // nil for none
}

// state is the head of a compacted journal; the messages follow in records of their own.
type state struct {
	number uint64   // the number of this node's last message
	base   []uint64 // the base of each origin's ledger
	lost   []uint64
	done   []span // beyond base, and for ordered broadcasts from base
}

func (c *Core) head(kind byte, size int) []byte {
	return wire.AppendUint32(append(make([]byte, 0, size+6), format, kind), c.group)
}

// decode reads a payload or record into m, whose slices it uses again.
func (c *Core) decode(payload []byte, m *message) error {
	r := wire.NewReader(payload)
	if _, err := r.Format(format, "broadcast message"); err != nil {
		return err
	}
	*m = message{kind: r.Byte(), batches: m.batches[:0], spans: m.spans[:0], cuts: m.cuts[:0]}
	m.group, c.width = r.Uint32(), len(c.peers)
	if i := slices.IndexFunc(c.generations, func(g generation) bool { return g.sum == m.group }); i >= 0 {
		c.width = c.generations[i].places
	} else if r.Err() == nil {
		r.Fail("of a group with other peers or another order; if Config.Peers has changed, Config.FormerPeers must have the earlier lists")
	}
	switch m.kind {
	case kindData:
		c.readData(&r, m)
	case kindAck:
		m.asks = r.Bool()
		m.round = readNumber(&r)
		c.readAcks(&r, m)
	case kindPrepare, kindReject:
		m.ballot = readNumber(&r)
	case kindPromise:
		m.ballot, m.round = readNumber(&r), readNumber(&r)
		m.inner = c.readAccepted(&r)
	case kindPropose:
		m.ballot, m.round = readNumber(&r), readNumber(&r)
		m.cuts = append(m.cuts, c.readVector(&r))
	case kindAccepted:
		m.ballot, m.round = readNumber(&r), readNumber(&r)
	case kindDecide:
		m.round, m.last = readNumber(&r), readNumber(&r)
		for range r.Count(c.width) {
			m.cuts = append(m.cuts, c.readVector(&r))
		}
	case kindNeed:
		m.round = readNumber(&r)
	case kindJump:
		m.round = readNumber(&r)
		m.cuts = append(m.cuts, c.readVector(&r))
	case kindDone:
		c.readSpans(&r, m)
	case kindBound:
		m.round = readNumber(&r)
	case kindState:
		c.readState(&r, m)
	case kindDirectory:
		c.readDirectories(&r, m)
	default:
		r.Fail("kind %d", m.kind)
	}
	return r.Done()
}

func readNumber(r *wire.Reader) uint64 {
	v := r.Uvarint()
	if v > maxNumber {
		r.Fail("number %d over its limit", v)
	}
	return v
}

func (c *Core) readPlace(r *wire.Reader) int { return r.Int(c.width - 1) }

func (c *Core) readVector(r *wire.Reader) []uint64 {
	if r.Len() < c.width {
		r.Fail("ended early")
		return nil
	}
	v := make([]uint64, len(c.peers))
	for i := range c.width {
		v[i] = readNumber(r)
	}
	return v
}

func (c *Core) readData(r *wire.Reader, m *message) {
	for range r.Count(3) {
		b := batch{origin: c.readPlace(r), low: readNumber(r)}
		if b.low == 0 {
			r.Fail("low 0")
		}
		n := r.Count(2)
		if n > 0 {
			b.items = make([]item, 0, n)
		}
		number := b.low - 1
		for range n {
			number += 1 + readNumber(r)
			it := item{number: number}
			if number > maxNumber {
				r.Fail("number %d over its limit", number)
			}
			if c.cfg.Order == Causal {
				it.after = c.readVector(r)
			}
			it.body = r.Bytes()
			if r.Err() != nil {
				return
			}
			b.items = append(b.items, it)
		}
		m.batches = append(m.batches, b)
	}
}

// readAcks reads, for each origin, how many of its messages the sender has from the first on. The messages beyond gaps
// follow: pairs of the gap's length and the number of messages behind it.
func (c *Core) readAcks(r *wire.Reader, m *message) {
	for range r.Count(3) {
		origin, last := c.readPlace(r), readNumber(r)
		m.spans = append(m.spans, span{origin, 1, last})
		for range r.Count(2) {
			gap, count := readNumber(r), readNumber(r)
			if gap == 0 || count == 0 || last+gap+count > maxNumber {
				r.Fail("span after %d", last)
			}
			if r.Err() != nil {
				return
			}
			m.spans = append(m.spans, span{origin, last + gap + 1, last + gap + count})
			last += gap + count
		}
	}
}

func (c *Core) readSpans(r *wire.Reader, m *message) {
	for range r.Count(3) {
		s := span{origin: c.readPlace(r), first: readNumber(r)}
		s.last = s.first + readNumber(r)
		if s.first == 0 || s.last > maxNumber {
			r.Fail("span from %d to %d", s.first, s.last)
		}
		m.spans = append(m.spans, s)
	}
}

func (c *Core) readAccepted(r *wire.Reader) accepted {
	if !r.Bool() {
		return accepted{}
	}
	return accepted{round: readNumber(r), ballot: readNumber(r), cut: c.readVector(r)}
}

func (c *Core) readState(r *wire.Reader, m *message) {
	s := &m.state
	s.number = readNumber(r)
	s.base, s.lost = c.readVector(r), c.readVector(r)
	c.readSpans(r, m)
	s.done = m.spans
	m.ballot = readNumber(r)
	m.inner = c.readAccepted(r)
	m.round = readNumber(r)
	m.cuts = append(m.cuts, c.readVector(r)) // before the first round that follows
	for range r.Count(c.width) {
		m.cuts = append(m.cuts, c.readVector(r))
	}
}

func appendVector(b []byte, v []uint64) []byte {
	for _, x := range v {
		b = wire.AppendUvarint(b, x)
	}
	return b
}

func appendSpans(b []byte, spans []span) []byte {
	b = wire.AppendUvarint(b, uint64(len(spans)))
	for _, s := range spans {
		b = wire.AppendUvarint(b, uint64(s.origin))
		b = wire.AppendUvarint(b, s.first)
		b = wire.AppendUvarint(b, s.last-s.first)
	}
	return b
}

func appendAccepted(b []byte, a accepted) []byte {
	b = wire.AppendBool(b, a.cut != nil)
	if a.cut == nil {
		return b
	}
	return appendVector(wire.AppendUvarint(wire.AppendUvarint(b, a.round), a.ballot), a.cut)
}

func (c *Core) appendBatch(b []byte, low uint64, origin int, numbers []uint64) []byte {
	l := &c.ledgers[origin]
	b = wire.AppendUvarint(wire.AppendUvarint(b, uint64(origin)), low)
	b = wire.AppendUvarint(b, uint64(len(numbers)))
	before := low - 1
	for _, number := range numbers {
		e := l.peek(number)
		b = wire.AppendUvarint(b, number-before-1)
		before = number
		if c.cfg.Order == Causal {
			b = appendVector(b, e.after)
		}
		b = wire.AppendBytes(b, e.body)
	}
	return b
}

func (c *Core) encodeAck(origins uint64, asks bool) []byte {
	b := wire.AppendBool(c.head(kindAck, 12+4*bits.OnesCount64(origins)), asks)
	b = wire.AppendUvarint(b, c.agree.decided)
	b = wire.AppendUvarint(b, uint64(bits.OnesCount64(origins)))
	for ; origins != 0; origins &= origins - 1 {
		origin := bits.TrailingZeros64(origins)
		l := &c.ledgers[origin]
		b = wire.AppendUvarint(wire.AppendUvarint(b, uint64(origin)), l.got)
		spans := l.beyond(maxSpans)
		b = wire.AppendUvarint(b, uint64(len(spans)))
		last := l.got
		for _, s := range spans {
			b = wire.AppendUvarint(wire.AppendUvarint(b, s.first-last-1), s.last-s.first+1)
			last = s.last
		}
	}
	return b
}

// encodeBallot encodes the kinds that are a ballot, or a ballot and a round.
func (c *Core) encodeBallot(kind byte, numbers ...uint64) []byte {
	b := c.head(kind, 20)
	for _, v := range numbers {
		b = wire.AppendUvarint(b, v)
	}
	return b
}

func (c *Core) encodePromise() []byte {
	a := &c.agree
	b := wire.AppendUvarint(c.head(kindPromise, 40+4*len(c.peers)), a.promised)
	return appendAccepted(wire.AppendUvarint(b, a.decided), a.accepted)
}

// encodeCut encodes a Propose or a Jump.
func (c *Core) encodeCut(kind byte, cut []uint64, numbers ...uint64) []byte {
	b := c.head(kind, 20+4*len(cut))
	for _, v := range numbers {
		b = wire.AppendUvarint(b, v)
	}
	return appendVector(b, cut)
}

func (c *Core) encodeDecide(first uint64, cuts [][]uint64) []byte {
	b := wire.AppendUvarint(c.head(kindDecide, 24+4*len(cuts)*len(c.peers)), first)
	b = wire.AppendUvarint(b, c.agree.decided)
	b = wire.AppendUvarint(b, uint64(len(cuts)))
	for _, cut := range cuts {
		b = appendVector(b, cut)
	}
	return b
}

func (c *Core) encodeState() []byte {
	a, n := &c.agree, len(c.peers)
	base, lost := make([]uint64, n), make([]uint64, n)
	var done []span
	for i := range c.ledgers {
		l := &c.ledgers[i]
		base[i], lost[i] = l.base, l.lost
		done = l.appendDone(done, i)
	}
	b := wire.AppendUvarint(c.head(kindState, 64+8*n), c.number)
	b = appendSpans(appendVector(appendVector(b, base), lost), done)
	b = appendAccepted(wire.AppendUvarint(b, a.promised), a.accepted)
	b = appendVector(wire.AppendUvarint(b, a.base), a.baseCut)
	b = wire.AppendUvarint(b, uint64(len(a.cuts)))
	for _, cut := range a.cuts {
		b = appendVector(b, cut)
	}
	return b
}

// Describe returns a short description of a payload or a record.
func (c *Core) Describe(payload []byte) string {
	if greeting.Is(payload) {
		return greeting.Describe(payload)
	}
	payload, _ = greeting.Unwrap(payload)
	var m message
	if err := c.decode(payload, &m); err != nil {
		return fmt.Sprintf("not broadcast's: %v", err)
	}
	var b strings.Builder
	switch m.kind {
	case kindData:
		b.WriteString("Data")
		for _, batch := range m.batches {
			fmt.Fprintf(&b, " %s low=%d", c.peers[batch.origin], batch.low)
			for _, it := range batch.items {
				fmt.Fprintf(&b, " #%d(%dB)", it.number, len(it.body))
				if it.after != nil {
					fmt.Fprintf(&b, "after%v", it.after)
				}
			}
		}
	case kindAck, kindDone:
		b.WriteString(map[byte]string{kindAck: "Ack", kindDone: "Done"}[m.kind])
		for _, s := range m.spans {
			fmt.Fprintf(&b, " %s=%d-%d", c.peers[s.origin], s.first, s.last)
		}
		if m.asks {
			b.WriteString(" asks")
		}
	case kindPrepare, kindReject:
		fmt.Fprintf(&b, "%s ballot=%d", map[byte]string{kindPrepare: "Prepare", kindReject: "Refuse"}[m.kind], m.ballot)
	case kindPromise:
		fmt.Fprintf(&b, "Promise ballot=%d decided=%d accepted=%d/%d%v", m.ballot, m.round, m.inner.round, m.inner.ballot, m.inner.cut)
	case kindPropose, kindAccepted:
		fmt.Fprintf(&b, "%s ballot=%d round=%d", map[byte]string{kindPropose: "Propose", kindAccepted: "Accepted"}[m.kind], m.ballot, m.round)
		for _, cut := range m.cuts {
			fmt.Fprintf(&b, " %v", cut)
		}
	case kindDecide:
		fmt.Fprintf(&b, "Decide from=%d last=%d %v", m.round, m.last, m.cuts)
	case kindNeed:
		fmt.Fprintf(&b, "Need decided=%d", m.round)
	case kindJump:
		fmt.Fprintf(&b, "Jump round=%d %v", m.round, m.cuts[0])
	case kindDirectory:
		fmt.Fprintf(&b, "Directory of %s", m.owner)
	case kindBound:
		fmt.Fprintf(&b, "Bound %d", m.round)
	case kindState:
		fmt.Fprintf(&b, "State number=%d base=%v promised=%d decided=%d", m.state.number, m.state.base, m.ballot, m.round+uint64(len(m.cuts))-1)
	}
	return b.String()
}

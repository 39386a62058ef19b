package overlay

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// A message is: format, kind, the sender's session, number, body. A record is: format, ID, incarnation, state.
const format = 1

const (
	kindAck byte = iota
	kindHello
	kindQuery
	kindResponse
	kindProfile
	kindProbe
	kindEcho
	kindRebuild
	kindVector
	kindAdvertisement
)

// protocol is the part in which the Cores differ.
type protocol interface {
	// decode reads a body and returns its effect, or nil for an unknown kind. The effect must tolerate repetition.
	decode(from coterie.NodeID, kind byte, r *wire.Reader) func()
	// relink follows each change of the links. The fresh neighbours may have missed or forgotten any earlier message.
	relink(fresh []coterie.NodeID)
}

// base keeps the links of a Core, and repeats each message until the neighbour acknowledges it.
type base struct {
	cfg         Config
	protocol    protocol
	out         coterie.Outbox
	now         time.Time
	links       Links // nil before the start
	peers       map[coterie.NodeID]*peer
	incarnation uint64
	counter     uint64
	state       []byte // the protocol's part of the newest record
	dropped     uint64
}

// peer is a neighbour. Each end of a link begins a session when it adds the link, also after a restart.
type peer struct {
	ours, theirs uint64 // the sessions; theirs is 0 before the first message
	newest       uint64 // the number of the newest vector or profile from this neighbour
	pending      []*message
	flying       message // the last sent vector, until its acknowledgement; the next vector waits for it
}

type message struct {
	kind   byte
	topic  string
	number uint64
	body   []byte
	due    time.Time
}

func setUp[P protocol](core P, b *base, cfg Config) (none P, err error) {
	if err := cfg.validate(); err != nil {
		return none, err
	}
	cfg.Links, cfg.Names = maps.Clone(cfg.Links), slices.Clone(cfg.Names)
	*b = base{cfg: cfg, protocol: core, peers: map[coterie.NodeID]*peer{}}
	return core, nil
}

func parse(data []byte, read func(*wire.Reader)) error {
	r := wire.NewReader(data)
	if _, err := r.Format(format, "overlay data"); err != nil {
		return err
	}
	read(&r)
	if err := r.Done(); err != nil {
		return fmt.Errorf("overlay: %w", err)
	}
	return nil
}

// Dropped counts the malformed messages, the bad links and the input beyond the limits, in this incarnation.
// It also counts messages over an unknown or previous link. If it keeps rising, a link is one-sided or a neighbour has lost its journal.
func (b *base) Dropped() uint64 { return b.dropped }

// drop counts a piece of input if it is bad, and returns bad.
func (b *base) drop(bad bool) bool {
	if bad {
		b.dropped++
	}
	return bad
}

// next returns a number above all earlier numbers of this node. It allows 2^24 starts with 2^40 numbers each.
func (b *base) next() uint64 {
	b.counter++
	return b.incarnation<<40 + b.counter
}

func (b *base) save(state []byte) {
	b.state = state
	b.out.Save(append(appendEntry([]byte{format}, b.cfg.ID, b.incarnation), state...))
	b.out.Keep(1)
}

// Replay implements [coterie.Core].
func (b *base) Replay(record []byte) error { return parse(record, b.readHead) }

func (b *base) readHead(r *wire.Reader) {
	if id := readID(r); id != b.cfg.ID {
		r.Fail("the journal belongs to node %q, not to %q", id, b.cfg.ID)
	}
	b.incarnation = r.Uvarint() + 1
}

// Tick implements [coterie.Core].
func (b *base) Tick(now time.Time) {
	b.now = now
	if b.links == nil {
		b.SetLinks(now, b.cfg.Links)
	}
}

// SetLinks replaces the links by a copy of links. It drops a link to the node itself, or with a bad cost or ID.
func (b *base) SetLinks(now time.Time, links Links) {
	old := b.links
	if old == nil {
		b.save(b.state)
	}
	b.now, b.links = now, Links{}
	var fresh []coterie.NodeID
	for _, id := range sorted(links) {
		if b.drop(links[id] <= 0 || links[id] > maxCost || id == b.cfg.ID || badName(id) || len(b.links) == maxNodes-1) {
			continue
		}
		b.links[id] = links[id]
		if b.peers[id] == nil {
			b.peers[id] = &peer{ours: b.next()}
			b.post(id, kindHello, "", nil)
			fresh = append(fresh, id)
		}
	}
	maps.DeleteFunc(b.peers, func(id coterie.NodeID, _ *peer) bool { return b.links[id] == 0 })
	if !maps.Equal(old, b.links) {
		b.protocol.relink(fresh)
	}
}

// post queues a message, if to is a neighbour. The message replaces a pending message of the same kind and topic.
func (b *base) post(to coterie.NodeID, kind byte, topic string, body []byte) {
	if p := b.peers[to]; p != nil {
		p.pending = slices.DeleteFunc(p.pending, func(m *message) bool { return m.kind == kind && m.topic == topic })
		if !b.drop(len(p.pending) >= maxPending && kind != kindProfile) { // nothing would repair a lost profile
			p.pending = append(p.pending, &message{kind, topic, b.next(), body, b.now})
		}
	}
}

func (p *peer) header(kind byte, number uint64) []byte {
	return wire.AppendUvarint(wire.AppendUvarint([]byte{format, kind}, p.ours), number)
}

// Step implements [coterie.Core]. It ignores a node that is not a neighbour yet, so that node repeats its message.
func (b *base) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	var kind byte
	var session, number uint64
	effect := func() {}
	err := parse(payload, func(r *wire.Reader) {
		kind, session, number = r.Byte(), r.Uvarint(), r.Uvarint()
		if kind != kindAck && kind != kindHello {
			if effect = b.protocol.decode(from, kind, r); effect == nil {
				r.Fail("kind %d belongs to another protocol", kind)
			}
		}
	})
	p := b.peers[from]
	if b.drop(err != nil || p == nil || session < p.theirs) {
		return err
	}
	b.now = now
	if p.theirs != 0 && session > p.theirs {
		b.protocol.relink([]coterie.NodeID{from})
	}
	p.theirs = session
	if kind == kindAck {
		p.pending = slices.DeleteFunc(p.pending, func(m *message) bool { return m.number == number })
		if p.flying.number == number {
			p.flying = message{}
		}
		return nil
	}
	b.out.Send(from, p.header(kindAck, number))
	if kind == kindVector || kind == kindProfile {
		if number <= p.newest {
			return nil
		}
		p.newest = number
	}
	effect()
	return nil
}

// Ready implements [coterie.Core].
func (b *base) Ready() coterie.Ready {
	for _, id := range sorted(b.peers) {
		p := b.peers[id]
		for _, m := range p.pending {
			if m.kind == kindVector && p.flying.due.After(b.now) {
				b.out.Wake(p.flying.due)
				continue
			}
			if !m.due.After(b.now) {
				b.out.Send(id, append(p.header(m.kind, m.number), m.body...))
				m.due = b.now.Add(cmp.Or(b.cfg.Resend, time.Second))
				if m.kind == kindVector {
					p.flying = *m
				}
			}
			b.out.Wake(m.due)
		}
	}
	return b.out.Take()
}

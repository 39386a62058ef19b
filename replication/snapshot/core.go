package snapshot

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// Core is a wrapped [coterie.Core]. It emits the events of the wrapped Core, and [Cut]. It is not safe for concurrent use.
//
// Invariant: the colour and the incarnation are durable before a message carries them.
type Core struct {
	cfg      Config
	settings uint64 // hash of Members and FIFO
	inner    coterie.Core
	out      coterie.Outbox
	block    []byte // unused memory for messages and records

	started, ticked bool
	innerWake       time.Time

	incarnation, colour uint64
	durable             bool  // incarnation and colour are known to be on disk
	innerRecords        int   // in the journal
	ownRecords          []int // for each colour record in the journal, innerRecords at its time

	peers       []peer // in the order of cfg.Members
	places      map[coterie.NodeID]int
	recordings  []*recording  // oldest first
	collections []*collection // oldest first
}

// peer holds the counters of the links to and from one member.
type peer struct {
	sent     uint64
	newest   serial   // the highest delivered
	received uint64   // messages of the incarnation of newest
	settled  link.Set // the messages of that incarnation that are delivered or given up
}

const (
	blockBytes = 32 << 10
	maxGaps    = 1024 // beyond it the oldest absent messages of a link are given up
)

// Wrap returns a Core that runs core and takes part in cuts. The error names each wrong field of the Config.
func Wrap(core coterie.Core, cfg Config) (*Core, error) {
	cfg, err := cfg.resolve()
	if core == nil {
		err = errors.Join(err, errors.New("the core is nil"))
	}
	if err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	c := &Core{cfg: cfg, inner: core, peers: make([]peer, len(cfg.Members)), places: map[coterie.NodeID]int{}}
	settings := wire.AppendBool(nil, cfg.FIFO)
	for i, id := range cfg.Members {
		c.places[id] = i
		settings = wire.AppendString(settings, id)
	}
	c.settings = xxhash.Sum64(settings)
	return c, nil
}

// Unwrap returns the wrapped Core, for its typed calls.
func (c *Core) Unwrap() coterie.Core { return c.inner }

// Replay restores one record.
func (c *Core) Replay(record []byte) error {
	r := wire.NewReader(record)
	if _, err := r.Format(format, "snapshot record"); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	incarnation := r.Uvarint()
	if incarnation == 0 && r.Err() == nil {
		c.innerRecords++
		return c.inner.Replay(r.Rest())
	}
	colour := readNumber(&r)
	if err := r.Done(); err != nil {
		return fmt.Errorf("snapshot: record: %w", err)
	}
	c.incarnation, c.colour, c.ownRecords = incarnation, colour, append(c.ownRecords, c.innerRecords)
	return nil
}

// Step takes one message. It drops a repeated message, and a message that a cut has counted as missing.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	place, member := c.places[from]
	if !member {
		return c.inner.Step(now, from, payload)
	}
	var m message
	if err := m.decode(payload); err != nil {
		return fmt.Errorf("snapshot: message from %q: %w", from, err)
	}
	if previous := c.colour; m.colour > previous {
		c.record(now, m.colour)
		if c.cfg.FIFO && m.kind == kindData {
			c.onOvertaken(place, previous)
		}
	}
	switch m.kind {
	case kindData:
		return c.deliver(now, place, &m)
	case kindMarker, kindMarkerAgain:
		c.onMarker(now, place, &m)
	case kindAsk:
		c.onAsk(place, &m)
	case kindChunk, kindRejection:
		c.onResponse(place, &m)
	case kindDurable:
		c.durable = c.durable || from == c.cfg.ID && m.colour == c.colour && m.serial.incarnation == c.incarnation
	}
	return nil
}

func (c *Core) deliver(now time.Time, place int, m *message) error {
	p := &c.peers[place]
	if p.isSettled(m.serial) {
		return nil
	}
	if err := c.inner.Step(now, c.cfg.Members[place], m.body); err != nil {
		return err
	}
	p.settle(m.serial.number, m.serial)
	p.received++
	p.newest.number = max(p.newest.number, m.serial.number)
	for _, r := range c.recordings {
		if r.channels != nil && m.colour < r.id {
			c.recordMessage(r, place, m)
			c.closeChannels(now, r)
		}
	}
	return nil
}

func (p *peer) isSettled(s serial) bool {
	return s.incarnation < p.newest.incarnation || s.incarnation == p.newest.incarnation && p.settled.Has(s.number)
}

// settle rejects, from now on, the messages from the number first through last, and all of earlier incarnations.
func (p *peer) settle(first uint64, last serial) {
	if last.incarnation > p.newest.incarnation {
		*p = peer{sent: p.sent, newest: serial{incarnation: last.incarnation}}
	}
	if last.incarnation < p.newest.incarnation || last.number < first {
		return
	}
	p.settled.AddRange(link.Range{First: first, Last: last.number})
	if len(p.settled) > maxGaps {
		p.settled.AddRange(link.Range{First: 1, Last: p.settled[1].Last})
	}
}

// Tick runs the timers of the cuts, and the wrapped Core's Tick if it is due.
func (c *Core) Tick(now time.Time) {
	if !c.ticked || !c.innerWake.IsZero() && !now.Before(c.innerWake) {
		c.ticked, c.innerWake = true, time.Time{}
		c.inner.Tick(now)
	}
	for _, r := range c.recordings {
		c.closeChannels(now, r)
	}
	for _, col := range slices.Clone(c.collections) {
		c.pursue(now, col)
	}
	c.recordings = slices.DeleteFunc(c.recordings, func(r *recording) bool { return !now.Before(r.expires) })
}

// Ready returns the effects of the wrapped Core, with headers, and the effects of the cuts.
func (c *Core) Ready() coterie.Ready {
	c.drain()
	c.out.Wake(c.innerWake)
	for _, r := range c.recordings {
		c.out.Wake(r.expires)
		for i := range r.channels {
			c.out.Wake(r.channels[i].giveUp)
		}
	}
	for _, col := range c.collections {
		c.out.Wake(col.resend)
		c.out.Wake(col.expires)
	}
	return c.out.Take()
}

// drain ends the batch of the wrapped Core, and gives its messages the current colour.
func (c *Core) drain() {
	if !c.started {
		c.started = true
		c.incarnation++
		c.saveColour()
		c.awaitDurable()
	}
	ready := c.inner.Ready()
	c.innerWake = ready.Wake
	for _, record := range ready.Save {
		c.out.Save(c.join([]byte{format, 0}, record))
	}
	c.innerRecords += len(ready.Save)
	if ready.Keep > 0 {
		c.ownRecords = slices.DeleteFunc(c.ownRecords, func(at int) bool { return at <= c.innerRecords-ready.Keep })
		c.out.Keep(ready.Keep + len(c.ownRecords))
		if len(c.ownRecords) == 0 {
			c.saveColour()
		}
	}
	for _, e := range ready.Send {
		c.forward(e)
	}
	for _, event := range ready.Events {
		c.out.Emit(event)
	}
}

func (c *Core) forward(e coterie.Envelope) {
	if place, member := c.places[e.To]; member {
		c.peers[place].sent++
		var header [32]byte
		e.Payload = c.join(appendHeader(header[:0], serial{c.incarnation, c.peers[place].sent}, c.colour), e.Payload)
	}
	if e.Early && c.durable {
		c.out.SendEarly(e.To, e.Payload)
	} else {
		c.out.Send(e.To, e.Payload)
	}
}

// join returns header and body in one slice. Small results share a block, to save an allocation for each.
func (c *Core) join(header, body []byte) []byte {
	size := len(header) + len(body)
	if size > blockBytes/4 {
		return slices.Concat(header, body)
	}
	if size > len(c.block) {
		c.block = make([]byte, blockBytes)
	}
	joined := append(append(c.block[:0:size], header...), body...)
	c.block = c.block[size:]
	return joined
}

func (c *Core) saveColour() {
	c.out.Save(wire.AppendUvarint(wire.AppendUvarint([]byte{format}, c.incarnation), c.colour))
	if c.innerRecords == 0 {
		c.out.Keep(1)
		c.ownRecords = c.ownRecords[:0]
	}
	c.ownRecords = append(c.ownRecords, c.innerRecords)
}

// awaitDurable holds Early messages back until the records and markers so far have left.
func (c *Core) awaitDurable() {
	c.durable = false
	c.send(c.places[c.cfg.ID], message{kind: kindDurable, serial: serial{incarnation: c.incarnation}})
}

func (c *Core) send(place int, m message) {
	m.colour = c.colour
	c.out.Send(c.cfg.Members[place], m.encode())
}

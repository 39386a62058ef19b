package snapshot

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// recording is this node's part of one cut.
type recording struct {
	id      uint64
	expires time.Time
	sent    []uint64 // to each member before the cut
	askers  []int    // members that wait for the part

	// While the part is incomplete.
	state    []byte
	channels []channel
	bytes    int

	// Afterwards, one of these.
	part      []byte
	rejection string
}

// channel is the record of the link from one member.
type channel struct {
	newest   serial // the peer's counters at the cut
	received uint64
	inFlight []message
	marker   serial    // zero until the marker has arrived
	giveUp   time.Time // set between the marker and the close
	closed   bool
}

// record records the state for all cuts up to a colour.
func (c *Core) record(now time.Time, colour uint64) {
	c.drain()
	state, err := c.cfg.State(c.inner)
	first := colour - min(colour-c.colour, uint64(c.cfg.MaxCuts)) + 1
	c.colour = colour
	c.saveColour()
	for id := first; id <= colour; id++ {
		r := &recording{id: id, expires: now.Add(c.cfg.Timeout), state: state}
		for place, p := range c.peers {
			r.sent = append(r.sent, p.sent)
			r.channels = append(r.channels, channel{newest: p.newest, received: p.received})
			c.sendMarker(r, place, kindMarker)
		}
		if c.charge(r, len(state)); err != nil {
			c.finish(r, "Config.State: "+err.Error())
		}
		c.recordings = append(c.recordings, r)
	}
	c.recordings = slices.Delete(c.recordings, 0, max(0, len(c.recordings)-c.cfg.MaxCuts))
	c.awaitDurable()
}

func (c *Core) recording(id uint64) *recording {
	for _, r := range c.recordings {
		if r.id == id {
			return r
		}
	}
	return nil
}

func (c *Core) sendMarker(r *recording, place int, kind byte) {
	c.send(place, message{kind: kind, cut: r.id, serial: serial{c.incarnation, r.sent[place]}})
}

func (c *Core) recordMessage(r *recording, place int, m *message) {
	if ch := &r.channels[place]; !ch.closed {
		ch.inFlight = append(ch.inFlight, message{serial: m.serial, body: bytes.Clone(m.body)})
		c.charge(r, len(m.body)+link.Overhead)
	}
}

func (c *Core) charge(r *recording, size int) {
	if r.bytes += size; r.bytes > c.cfg.MaxBytes {
		c.finish(r, fmt.Sprintf("its part of %d bytes is over Config.MaxBytes, %d", r.bytes, c.cfg.MaxBytes))
	}
}

func (c *Core) onMarker(now time.Time, place int, m *message) {
	r := c.recording(m.cut)
	if r == nil {
		return
	}
	if m.kind == kindMarkerAgain {
		c.sendMarker(r, place, kindMarker)
	}
	if r.channels == nil || r.channels[place].marker != (serial{}) {
		return
	}
	ch := &r.channels[place]
	if ch.newest.after(m.serial) { // no colour shows this if the sender has lost its journal
		c.finish(r, c.overtaken(place))
		return
	}
	ch.marker, ch.giveUp = m.serial, now.Add(c.cfg.Wait)
	c.closeChannels(now, r)
}

// onOvertaken fails the cuts after a colour, because a message of a member has come before their markers.
//
// The number in the marker would show that too, but a restart loses the numbers. Suppose that this node took the message and
// restarted. The repeated marker would then record a state with a message that was sent after the cut.
func (c *Core) onOvertaken(place int, colour uint64) {
	for _, r := range c.recordings {
		if r.id > colour {
			c.finish(r, c.overtaken(place))
		}
	}
}

func (c *Core) overtaken(place int) string {
	return fmt.Sprintf("a message from %q came before its marker; this link is not fit for Config.FIFO", c.cfg.Members[place])
}

// closeChannels closes each channel that has all its messages or has waited long enough.
func (c *Core) closeChannels(now time.Time, r *recording) {
	complete := r.channels != nil
	for place := range r.channels {
		ch, p := &r.channels[place], &c.peers[place]
		arrived := ch.marker.number == 0 || !ch.marker.after(serial{p.newest.incarnation, p.settled.Floor()})
		if !ch.giveUp.IsZero() && (arrived || c.cfg.FIFO || !now.Before(ch.giveUp)) {
			ch.closed, ch.giveUp = true, time.Time{}
			p.settle(1, ch.marker)
		}
		complete = complete && ch.closed
	}
	if !complete {
		return
	}
	r.part = wire.AppendBytes(nil, r.state)
	for i := range r.channels {
		r.part = r.channels[i].append(r.part, c.incarnation > 1)
	}
	c.finish(r, "")
}

// append appends the channel in the form that readLink reads.
func (ch *channel) append(b []byte, restarted bool) []byte {
	inFlight := slices.DeleteFunc(ch.inFlight, func(m message) bool { return m.serial.after(ch.marker) })
	sent, received := ch.marker.number, ch.received
	if ch.newest.incarnation != ch.marker.incarnation {
		received = 0
	}
	b = wire.AppendUvarint(b, uint64(len(inFlight)))
	for _, m := range inFlight {
		b = wire.AppendBytes(b, m.body)
		if m.serial.incarnation != ch.marker.incarnation {
			sent++
		}
	}
	return wire.AppendBool(wire.AppendUvarint(wire.AppendUvarint(b, sent), received), restarted || ch.marker.incarnation > 1)
}

func (c *Core) finish(r *recording, rejection string) {
	r.state, r.channels, r.rejection = nil, nil, rejection
	for _, place := range r.askers {
		c.answer(r, place, 0)
	}
}

func (c *Core) onAsk(place int, m *message) {
	switch r := c.recording(m.cut); {
	case !bytes.Equal(m.body, wire.AppendUint64(nil, c.settings)):
		c.reject(place, m.cut, fmt.Sprintf("it has other settings: Config.Members %q, Config.FIFO %t", c.cfg.Members, c.cfg.FIFO))
	case r == nil:
		c.reject(place, m.cut, "it has lost its part by a restart, Config.Timeout or Config.MaxCuts")
	case r.channels == nil:
		c.answer(r, place, m.chunk)
	case !slices.Contains(r.askers, place):
		r.askers = append(r.askers, place)
	default:
		for from := range r.channels {
			if r.channels[from].marker == (serial{}) {
				c.sendMarker(r, from, kindMarkerAgain)
			}
		}
	}
}

func (c *Core) answer(r *recording, place int, chunk uint64) {
	if r.rejection != "" {
		c.reject(place, r.id, r.rejection)
	} else if chunks := uint64(len(r.part)+chunkBytes-1) / chunkBytes; chunk < chunks {
		rest := r.part[chunk*chunkBytes:]
		c.send(place, message{kind: kindChunk, cut: r.id, chunk: chunk, chunks: chunks, body: rest[:min(len(rest), chunkBytes)]})
	}
}

func (c *Core) reject(place int, cut uint64, reason string) {
	c.send(place, message{kind: kindRejection, cut: cut, body: []byte(reason)})
}

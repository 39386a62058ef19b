package scuttlebutt

import (
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// A packet is a format byte, a kind, and a list of owners with their marks.
const (
	format     = 1
	headerSize = 2

	kindDigest  = 1 // the sender's marks; answered by deltas and by a request
	kindRequest = 2 // the sender's marks; answered by deltas
	kindDeltas  = 3 // each mark is followed by the next entries and by a version of 0

	maxNumber = 1 << 63 // the limit of a generation, so that a higher generation cannot overflow
)

// packet is a packet under construction.
type packet struct {
	bytes []byte
	limit int
}

func newPacket(kind byte, limit int) packet { return packet{[]byte{format, kind}, limit} }

// grow accepts the longer bytes if they leave space for the end of a delta.
func (p *packet) grow(longer []byte) bool {
	if len(longer) >= p.limit {
		return false
	}
	p.bytes = longer
	return true
}

func (p *packet) addMark(s *state) bool {
	return p.grow(wire.AppendUvarint(wire.AppendUvarint(wire.AppendString(p.bytes, s.owner), s.generation), s.version))
}

// addDelta adds the longest prefix of the entries that fits, and reports whether all fit.
func (p *packet) addDelta(delta state) bool {
	if !p.addMark(&delta) {
		return false
	}
	defer func() { p.bytes = append(p.bytes, 0) }()
	for _, e := range delta.entries {
		b := wire.AppendBool(wire.AppendUvarint(p.bytes, e.version), e.deleted)
		if !p.grow(wire.AppendString(wire.AppendString(b, e.key), e.value)) {
			return false
		}
	}
	return true
}

func decode(payload []byte) (kind byte, parts []state, err error) {
	r := wire.NewReader(payload)
	got, err := r.Format(format, "scuttlebutt packet")
	if err != nil {
		return 0, nil, err
	}
	if kind = r.Byte(); kind < kindDigest || kind > kindDeltas || len(payload) > maxPacket {
		r.Fail("format %d, kind %d, %d bytes", got, kind, len(payload))
	}
	for r.Len() > 0 && r.Err() == nil {
		part := state{owner: coterie.NodeID(r.String()), mark: mark{r.Uvarint(), r.Uvarint()}}
		if part.generation > maxNumber {
			r.Fail("generation %d", part.generation)
		}
		if kind == kindDeltas {
			part.entries = readEntries(&r, part.version)
		}
		parts = append(parts, part)
	}
	if err := r.Done(); err != nil {
		return 0, nil, fmt.Errorf("scuttlebutt: packet: %w", err)
	}
	return kind, parts, nil
}

func readEntries(r *wire.Reader, last uint64) (entries []entry) {
	for version := r.Uvarint(); version != 0; version = r.Uvarint() {
		e := entry{version: version, deleted: r.Bool(), key: r.String(), value: r.String()}
		if size := len(e.key) + len(e.value); version <= last || size > MaxEntry {
			r.Fail("entry of %d bytes with version %d after %d", size, version, last)
		}
		entries, last = append(entries, e), version
	}
	return entries
}

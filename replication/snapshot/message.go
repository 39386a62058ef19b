package snapshot

import (
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// The encodings, with all numbers as varints:
//
//	wrapped message   format | incarnation | number | colour | payload
//	control message   format | 0 | kind | colour | cut | incarnation | number | chunk | chunks | body
//	wrapped record    format | 0 | record
//	colour record     format | incarnation | colour
const format = 1

const (
	kindData        byte = iota
	kindMarker           // serial is the last message before the cut
	kindMarkerAgain      // a marker that asks for the receiver's marker
	kindAsk              // asks for a chunk of a part; body is the hash of the settings
	kindChunk            // body is a chunk of a part
	kindRejection        // body is the reason
	kindDurable          // from the node to itself
)

var kindNames = [...]string{"Data", "Marker", "MarkerAgain", "Ask", "Piece", "Refusal", "Durable"}

// serial identifies a message on its link. Both numbers count from 1.
type serial struct{ incarnation, number uint64 }

func (s serial) after(t serial) bool {
	return s.incarnation > t.incarnation || s.incarnation == t.incarnation && s.number > t.number
}

type message struct {
	kind          byte
	colour, cut   uint64
	serial        serial
	chunk, chunks uint64
	body          []byte
}

func appendHeader(b []byte, s serial, colour uint64) []byte {
	return wire.AppendUvarint(wire.AppendUvarint(wire.AppendUvarint(append(b, format), s.incarnation), s.number), colour)
}

func (m *message) encode() []byte {
	b := append(make([]byte, 0, 16+len(m.body)), format, 0, m.kind)
	for _, n := range [...]uint64{m.colour, m.cut, m.serial.incarnation, m.serial.number, m.chunk, m.chunks} {
		b = wire.AppendUvarint(b, n)
	}
	return append(b, m.body...)
}

func (m *message) decode(payload []byte) error {
	r := wire.NewReader(payload)
	if _, err := r.Format(format, "snapshot header"); err != nil {
		return err
	}
	if m.serial.incarnation = r.Uvarint(); m.serial.incarnation != 0 {
		if m.serial.number, m.colour = readNumber(&r), readNumber(&r); m.serial.number == 0 {
			r.Fail("message number 0")
		}
	} else {
		m.kind, m.colour, m.cut = r.Byte(), readNumber(&r), r.Uvarint()
		m.serial, m.chunk, m.chunks = serial{r.Uvarint(), readNumber(&r)}, r.Uvarint(), r.Uvarint()
		if m.kind == kindData || m.kind > kindDurable || m.kind == kindChunk && (m.chunk >= m.chunks || r.Len() > chunkBytes) {
			r.Fail("kind %d, chunk %d of %d", m.kind, m.chunk, m.chunks)
		}
	}
	m.body = r.Rest()
	return r.Err()
}

func readNumber(r *wire.Reader) uint64 {
	n := r.Uvarint()
	if n > link.MaxNumber {
		r.Fail("number %d is out of range", n)
	}
	return n
}

// Describe returns a line about a message, with the wrapped Core's description if it is a [coterie.Describer].
func (c *Core) Describe(payload []byte) string {
	var m message
	if m.decode(payload) != nil {
		return fmt.Sprintf("%d bytes without a snapshot header", len(payload))
	}
	text := kindNames[m.kind]
	if m.kind != kindData {
		return fmt.Sprintf("%s cut=%d", text, m.cut)
	}
	if d, ok := c.inner.(coterie.Describer); ok {
		text = d.Describe(m.body)
	}
	return fmt.Sprintf("%s colour=%d", text, m.colour)
}

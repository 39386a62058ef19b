package udp

import (
	"fmt"
	"hash/crc32"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// A datagram is a format byte, a CRC32C of the rest, the ids of sender and receiver, and the payload. A datagram to an
// address has no id of a receiver.
const (
	format        = 1
	formatAddress = 2 // to the node at this address, with any id
	headerSize    = 1 + 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendDatagram appends a datagram to a node, or with an empty to a datagram to an address.
func appendDatagram(b []byte, from, to coterie.NodeID, payload []byte) []byte {
	start := len(b)
	b = append(b, format, 0, 0, 0, 0)
	b = wire.AppendString(b, from)
	if to == "" {
		b[start] = formatAddress
	} else {
		b = wire.AppendString(b, to)
	}
	b = append(b, payload...)
	sum := crc32.Checksum(b[start+headerSize:], castagnoli)
	b[start+1], b[start+2], b[start+3], b[start+4] = byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum)
	return b
}

// readDatagram returns the parts of a datagram, which it does not copy. to is nil in a datagram to an address.
func readDatagram(b []byte) (from, to, payload []byte, err error) {
	r := wire.NewReader(b)
	got, err := r.Format(formatAddress, "udp datagram")
	if err != nil {
		return nil, nil, nil, err
	}
	sum := r.Uint32()
	if r.Err() == nil && crc32.Checksum(b[headerSize:], castagnoli) != sum {
		r.Fail("wrong checksum")
	}
	from = r.Bytes()
	if got == format {
		to = r.Bytes()
	}
	if r.Err() == nil && (len(from) == 0 || len(from) > maxID || got == format && len(to) == 0 || len(to) > maxID) {
		r.Fail("ids of %d and %d bytes", len(from), len(to))
	}
	if r.Err() != nil {
		return nil, nil, nil, fmt.Errorf("udp: datagram: %w", r.Err())
	}
	return from, to, r.Rest(), nil
}

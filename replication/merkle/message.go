package merkle

import (
	"math"

	"github.com/coterie-go/coterie/internal/wire"
)

// A message is: format byte | kind | exchange (8 bytes) | number | what its kind says. A reply has the exchange and
// the number of its request, and its kind with the high bit set.
//
//	probe   hasher (4 bytes) | fingerprint of all keys
//	sketch  from | to: cells of the sketch
//	split   depth | width | count | prefixes, each as the distance to the one before
//	names   count | places, each as the distance to the one before
//	list    count | spans: low, as the distance to the end of the one before, and size
//
// and the replies:
//
//	probe   hasher | fingerprint of all keys | 1 if more follows | the first cells of the sketch | sample
//	sketch  the cells
//	split   for each prefix, and each of its 2^width parts but the last, a fingerprint
//	names   how many places are answered | for each, count | keys
//	list    from where to go on, 0 for nowhere | count | keys, each with its digest (8 bytes)
const (
	format = 1

	kindProbe  = 1
	kindSketch = 2
	kindSplit  = 3
	kindNames  = 4
	kindList   = 5
	replyBit   = 0x80
)

const (
	// maxMessage bounds a message, in bytes; only a single key, or keys that share a place, may make it longer.
	maxMessage = 64 << 10
	// room is the space in a reply beside its head.
	room = maxMessage - 64

	fingerprintMax = 5 + 16 // the most bytes of a fingerprint, while no range has 2^35 keys
	maxWidth       = 11     // the widest split: 2^11-1 fingerprints fit into a reply
	firstCells     = 16     // the cells of the sketch in the reply to a probe
	maxPlaces      = 4096   // in a request
)

// sampleDepths are the depths of the ranges whose fingerprints are in the reply to a probe. Each range has the smallest
// places of its depth. The deepest range that differs shows about how many keys differ.
func sampleDepths(count int) (depths []int) {
	for d := 4; d <= 28 && count>>d > 0; d += 2 {
		depths = append(depths, d)
	}
	return depths
}

// header begins a message.
type header struct {
	kind     byte
	exchange uint64
	number   uint64
}

func (h header) append(b []byte) []byte {
	b = append(b, format, h.kind)
	b = wire.AppendUint64(b, h.exchange)
	return wire.AppendUvarint(b, h.number)
}

func readHeader(payload []byte) (header, wire.Reader, error) {
	r := wire.NewReader(payload)
	if _, err := r.Format(format, "merkle message"); err != nil {
		return header{}, r, err
	}
	h := header{kind: r.Byte(), exchange: r.Uint64(), number: r.Uvarint()}
	if k := h.kind &^ replyBit; r.Err() == nil && (k < kindProbe || k > kindList) {
		r.Fail("unexpected kind %d", h.kind)
	}
	return h, r, r.Err()
}

// IsRequest reports whether a payload is a request, for Answer; else it is a reply, for Exchange.Receive, or malformed.
func IsRequest(payload []byte) bool {
	return len(payload) > 1 && payload[1]&replyBit == 0
}

func appendFingerprint(b []byte, f Fingerprint) []byte {
	b = wire.AppendUvarint(b, uint64(f.Count))
	b = wire.AppendUint64(b, f.Sum)
	return wire.AppendUint64(b, f.Moment)
}

func readFingerprint(r *wire.Reader) Fingerprint {
	const maxCount = min(1<<48, math.MaxInt)
	f := Fingerprint{Count: r.Int(maxCount), Sum: r.Uint64(), Moment: r.Uint64()}
	if f.Sum >= prime || f.Moment >= prime {
		r.Fail("sum is not below 2^61-1")
	}
	return f
}

func appendCell(b []byte, c cell) []byte {
	return wire.AppendUint32(appendFingerprint(b, c.sum), uint32(c.check))
}

func readCell(r *wire.Reader) cell {
	return cell{readFingerprint(r), uint64(r.Uint32())}
}

// request is a decoded request. Each kind uses some of its fields.
type request struct {
	header
	hasher uint32      // probe
	root   Fingerprint // probe

	from, to     int      // sketch
	depth, width int      // split
	prefixes     []uint64 // split, ascending
	places       []uint64 // names, ascending
	spans        []span   // list, ascending
}

func (q *request) encode() []byte {
	b := q.append(make([]byte, 0, 64+4*len(q.prefixes)+9*len(q.places)+12*len(q.spans)))
	switch q.kind {
	case kindProbe:
		b = appendFingerprint(wire.AppendUint32(b, q.hasher), q.root)
	case kindSketch:
		b = append(b, byte(q.from), byte(q.to))
	case kindSplit:
		b = append(b, byte(q.depth), byte(q.width))
		b = appendAscending(b, q.prefixes)
	case kindNames:
		b = appendAscending(b, q.places)
	case kindList:
		b = wire.AppendUvarint(b, uint64(len(q.spans)))
		end := uint64(0)
		for _, s := range q.spans {
			b = wire.AppendUvarint(b, s.low-end)
			b = wire.AppendUvarint(b, s.size())
			end = s.high
		}
	}
	return b
}

func appendAscending(b []byte, values []uint64) []byte {
	b = wire.AppendUvarint(b, uint64(len(values)))
	next := uint64(0)
	for _, v := range values {
		b = wire.AppendUvarint(b, v-next)
		next = v + 1
	}
	return b
}

// readAscending takes values that ascend and are below limit.
func readAscending(r *wire.Reader, limit uint64) []uint64 {
	values := make([]uint64, r.Count(1))
	next := uint64(0)
	for i := range values {
		gap := r.Uvarint()
		if gap >= limit-next {
			r.Fail("value over its limit")
			return nil
		}
		values[i] = next + gap
		next += gap + 1
	}
	return values
}

func decodeRequest(payload []byte) (*request, error) {
	h, r, err := readHeader(payload)
	if err != nil {
		return nil, err
	}
	q := &request{header: h}
	switch h.kind {
	case kindProbe:
		q.hasher = r.Uint32()
		q.root = readFingerprint(&r)
	case kindSketch:
		q.from, q.to = int(r.Byte()), int(r.Byte())
		if q.from >= q.to || q.to > sketchCells {
			r.Fail("invalid sketch range from %d to %d", q.from, q.to)
		}
	case kindSplit:
		q.depth, q.width = int(r.Byte()), int(r.Byte())
		if q.width < 1 || q.width > maxWidth || q.depth+q.width > placeBits {
			r.Fail("invalid width %d at depth %d", q.width, q.depth)
			break
		}
		q.prefixes = readAscending(&r, 1<<q.depth)
		if len(q.prefixes) > splitRoom(q.width) {
			r.Fail("invalid number of ranges to split: %d", len(q.prefixes))
		}
	case kindNames:
		if q.places = readAscending(&r, places); len(q.places) > maxPlaces {
			r.Fail("invalid number of places: %d", len(q.places))
		}
	case kindList:
		q.spans = readSpans(&r)
	default:
		r.Fail("unexpected kind %d", h.kind)
	}
	return q, r.Done()
}

func readSpans(r *wire.Reader) []span {
	n := r.Count(2)
	if n > maxPlaces {
		r.Fail("invalid number of spans: %d", n)
		return nil
	}
	spans := make([]span, n)
	end := uint64(0)
	for i := range spans {
		gap := r.Uvarint()
		if gap > places-end {
			r.Fail("span over its limit")
			return nil
		}
		low := end + gap
		size := r.Uvarint()
		if size == 0 || size > places-low {
			r.Fail("invalid span size")
			return nil
		}
		spans[i] = span{low, low + size}
		end = low + size
	}
	return spans
}

// splitRoom returns how many ranges can be split into 2^width parts by one message.
func splitRoom(width int) int { return room / (fingerprintMax * (1<<width - 1)) }

package swim

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/membership"
)

// Kinds of messages. A packet holds any number of them.
const (
	kindPing     = 1 // response by an ack of the same number
	kindPingReq  = 2 // ping the target for the sender; respond by an ack, or by a nack before the sender gives up
	kindAck      = 3
	kindNack     = 4  // the target has not answered yet, but this member is there
	kindRecord   = 5  // the known state of a member
	kindDigest   = 6  // the hash of the sender's view; a receiver with another hash sends its records
	kindSync     = 7  // first of its packet, whose records are from a whole view
	kindUser     = 8  // a broadcast of the application
	kindMetaGet  = 9  // asks for metadata from an offset on
	kindMetaPart = 10 // a part of metadata
	kindPadding  = 11 // bytes that make a packet too large for a datagram; first in its packet, the note of the next ack; see also appendAge
)

// message is one decoded message. Its slices are parts of the packet.
type message struct {
	kind    byte
	padded  bool   // kindPing, kindAck: the message travels by a stream
	reply   bool   // kindSync: the receiver sends its view too, if that has another hash
	number  uint64 // the number of a probe or broadcast; kindDigest, kindSync: the hash; kindMeta*: the checksum
	target  []byte // kindPingReq, kindMeta*: the member in question; kindUser: the origin
	payload []byte // kindUser, kindMetaPart: the data; kindAck: the note
	rec     record // kindRecord: the record; kindUser: only the field life, for the origin
	offset  uint32
}

// record is the state of a member as another member, or the member itself, reports it.
type record struct {
	id       []byte
	state    membership.State
	inc      uint32
	life     uint32
	addr     []byte
	by       []byte // in a suspicion, the member that suspects
	metaSize uint32
	metaSum  uint64 // the checksum of metadata that is not in the record
	meta     []byte // if inline
	inline   bool
	age      time.Duration // how long the member has been unreachable; 0 if the sender does not say
}

// inlineMeta is the most bytes of metadata in a record; larger metadata is fetched.
const inlineMeta = 256

// maxIncarnation bounds the incarnations that are accepted, so that a member can always refute once more.
const maxIncarnation = math.MaxUint32 / 2

func readRecord(r *wire.Reader) (rec record) {
	rec.state = membership.State(r.Byte())
	if rec.state > membership.Left {
		r.Fail("state %d", rec.state)
	}
	rec.id = readID(r)
	rec.inc = uint32(r.Int(maxIncarnation))
	rec.life = r.Uint32()
	rec.addr = r.Bytes()
	if len(rec.addr) > maxID {
		r.Fail("address of %d bytes", len(rec.addr))
	}
	if rec.state == membership.Suspect {
		rec.by = readID(r)
	}
	rec.metaSize = uint32(r.Int(MaxMeta))
	rec.inline = rec.metaSize <= inlineMeta
	if rec.inline {
		rec.meta = r.Fixed(int(rec.metaSize))
	} else {
		rec.metaSum = r.Uint64()
	}
	return rec
}

func readID(r *wire.Reader) []byte {
	id := r.Bytes()
	if len(id) == 0 || len(id) > maxID {
		r.Fail("id of %d bytes", len(id))
	}
	return id
}

func appendProbe(b []byte, kind byte, number uint64) []byte {
	return wire.AppendUvarint(append(b, kind), number)
}

// appendPadded appends a ping or ack that must travel by the stream, and padding that makes it too large for a
// datagram.
func appendPadded(b []byte, kind byte, number uint64, size int) []byte {
	b = appendProbe(b, kind, number)
	b = append(b, kindPadding)
	return wire.AppendBytes(b, make([]byte, size))
}

// appendAge appends the age of the preceding record, in milliseconds. It travels as padding.
// It is rounded up, so that a record does not get younger from member to member.
func appendAge(b []byte, age time.Duration) []byte {
	return wire.AppendBytes(append(b, kindPadding), binary.AppendUvarint(nil, uint64(age.Milliseconds())+1))
}

// readAge returns the age in the padding behind a record, or 0 for other bytes.
func readAge(padding []byte) time.Duration {
	milliseconds, _ := binary.Uvarint(padding)
	return time.Duration(min(milliseconds, uint64(math.MaxInt64/time.Millisecond))) * time.Millisecond
}

func appendPingReq(b []byte, number uint64, target string) []byte {
	return wire.AppendString(appendProbe(b, kindPingReq, number), target)
}

func appendUser(b []byte, origin string, life uint32, number uint64, payload []byte) []byte {
	b = wire.AppendString(append(b, kindUser), origin)
	b = wire.AppendUvarint(wire.AppendUint32(b, life), number)
	return wire.AppendBytes(b, payload)
}

// decode appends the messages of a packet, checked, to into.
func decode(into []message, packet []byte) ([]message, error) {
	r := wire.NewReader(packet)
	var note []byte
	for r.Len() > 0 {
		into = append(into, message{kind: r.Byte()})
		m := &into[len(into)-1]
		switch m.kind {
		case kindPing, kindAck, kindNack:
			m.number, m.payload, note = r.Uvarint(), note, nil
		case kindPingReq:
			m.number, m.target = r.Uvarint(), readID(&r)
		case kindRecord:
			m.rec = readRecord(&r)
		case kindDigest:
			m.number = r.Uint64()
		case kindSync:
			m.reply, m.number = r.Bool(), r.Uint64()
		case kindUser:
			m.target, m.rec.life, m.number, m.payload = readID(&r), r.Uint32(), r.Uvarint(), r.Bytes()
		case kindMetaGet, kindMetaPart:
			m.target, m.number, m.offset = readID(&r), r.Uint64(), uint32(r.Int(MaxMeta))
			if m.kind == kindMetaPart {
				m.payload = r.Bytes()
			}
		case kindPadding:
			padding := r.Bytes()
			if n := len(into) - 1; n > 0 {
				into[n-1].padded = true
				into[n-1].rec.age = readAge(padding)
			} else if len(padding) <= MaxNote {
				note = padding
			}
			into = into[:len(into)-1]
		default:
			r.Fail("message of unknown kind %d", m.kind)
		}
		if r.Err() != nil {
			break
		}
	}
	if err := r.Done(); err != nil {
		return into[:0], fmt.Errorf("swim: packet: %w", err)
	}
	return into, nil
}

func sumMeta(meta string) uint64 { return xxhash.Sum64String(meta) }

package leaderless

import (
	"bytes"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// format is the first byte of every batch, record and context.
const format = 1

const (
	maxID    = 255             // bytes in a node's name
	maxBatch = 1 << 20         // bytes of messages in one payload, but for a single message that is larger
	maxClock = uint64(1) << 62 // the limit of a clock's reading
)

// kind is the type of a message.
type kind byte

const (
	msgHello    kind = iota + 1 // the sender's clock; asks for the receiver's clock if ask is set
	msgRejected                 // the receiver, in its current incarnation, was away for too long
	msgGet                      // coordinator to replicas
	msgGot                      // and back
	msgMint                     // coordinator to one replica: assign this write its version
	msgMinted                   // and back
	msgStore                    // merge this
	msgStored                   // it is on disk
	msgNack                     // it was not done
	msgHint                     // coordinator to a replica: hand the key to a replica that was not reached
	msgSync                     // anti-entropy: a step of the exchange
	msgSaved                    // a node to itself: its epoch is on disk
	kindEnd
)

var kindNames = [...]string{"", "Hello", "Refused", "Get", "Got", "Mint", "Minted", "Store", "Stored", "Nack", "Owe", "Sync", "Saved"}

// isRequest reports whether a message has a response, and is sent again if none comes.
func (k kind) isRequest() bool { return k == msgGet || k == msgMint || k == msgStore || k == msgSync }

func (k kind) String() string {
	if k < kindEnd {
		return kindNames[k]
	}
	return fmt.Sprintf("kind(%d)", byte(k))
}

// Why a replica rejects a request.
const (
	nackNotServing byte = iota + 1 // it was rejected by others, or is being filled again
	nackOrigin                     // it rejects the node from which the data comes
	nackNotOwner                   // it does not hold the key, by its placement
	nackSiblings                   // there would be too many
	nackFull                       // no room for hints
)

// header begins every batch. Its clock readings come from the monotonic clocks of the two nodes, since their starts.
// The receiver gets its own reading back, and so knows how old the batch is at most.
type header struct {
	incarnation uint64 // times the sender was emptied
	start       uint64 // times it was started
	clock       uint64 // its clock, in microseconds since that start
	echoStart   uint64 // the receiver's start and clock when the sender last heard of it
	echoClock   uint64
	ring        uint64 // hash of the sender's placement
	serving     bool   // the sender answers reads, because it has all its keys
}

// message is any message; which fields count depends on the kind.
type message struct {
	kind        kind
	ask         bool           // Hello; Refused: the sender is in touch with most others
	op          uint64         // the operation's number at the sender of the request; 0 for none
	incarnation uint64         // Refused
	epoch       uint64         // Saved
	low         uint64         // Mint: the coordinator asks for nothing before this op any more
	reason      byte           // Nack
	more        bool           // Store: the receiver answers with its further versions
	key         string         // Get, Mint, Store, Owe
	target      coterie.NodeID // Mint, Store: for which a stand-in keeps it; Owe
	age         time.Duration  // Store: since a key without values was deleted
	value       []byte         // Mint; Sync: the exchange's message
	context     []byte         // Mint: the versions that the client has seen, encoded
	set         siblings       // Got, Minted, Store, Stored
	origins     []origin       // Store: beside the sender; Got, Minted, Stored: the incarnations whose responses do not count
}

func appendHeader(b []byte, h *header) []byte {
	b = append(b, format)
	for _, v := range []uint64{h.incarnation, h.start, h.clock, h.echoStart, h.echoClock} {
		b = wire.AppendUvarint(b, v)
	}
	return wire.AppendBool(wire.AppendUint64(b, h.ring), h.serving)
}

func appendMessage(b []byte, m *message) []byte {
	b = append(b, byte(m.kind))
	switch m.kind {
	case msgHello:
		return wire.AppendBool(b, m.ask)
	case msgSaved:
		return wire.AppendBool(wire.AppendUvarint(b, m.epoch), m.ask)
	case msgRejected:
		return wire.AppendBool(wire.AppendUvarint(b, m.incarnation), m.ask)
	case msgHint:
		return wire.AppendString(wire.AppendString(b, m.key), m.target)
	default:
		return m.appendOp(wire.AppendUvarint(b, m.op))
	}
}

// appendOp appends what follows the number of the op that the message is about.
func (m *message) appendOp(b []byte) []byte {
	switch m.kind {
	case msgGet:
		b = wire.AppendString(b, m.key)
	case msgGot, msgMinted, msgStored:
		b = appendOrigins(appendSet(b, m.set), m.origins)
	case msgMint:
		b = wire.AppendUvarint(b, m.low)
		b = wire.AppendString(wire.AppendString(b, m.key), m.target)
		b = wire.AppendBytes(wire.AppendBytes(b, m.context), m.value)
	case msgStore:
		b = wire.AppendString(wire.AppendString(b, m.key), m.target)
		b = wire.AppendUvarint(wire.AppendBool(b, m.more), uint64(m.age))
		b = appendOrigins(appendSet(b, m.set), m.origins)
	case msgNack:
		b = append(b, m.reason)
	case msgSync:
		b = wire.AppendBytes(b, m.value)
	default: // those without an op
	}
	return b
}

func appendOrigins(b []byte, list []origin) []byte {
	b = wire.AppendUvarint(b, uint64(len(list)))
	for _, o := range list {
		b = wire.AppendUvarint(wire.AppendString(b, o.node), o.incarnation)
	}
	return b
}

func readOrigins(r *wire.Reader) []origin {
	n := r.Count(2)
	if n == 0 {
		return nil
	}
	list := make([]origin, n)
	for i := range list {
		list[i] = origin{readNode(r), r.Uvarint()}
	}
	return list
}

func readNode(r *wire.Reader) coterie.NodeID {
	p := r.Bytes()
	if len(p) > maxID || bytes.IndexByte(p, 0) >= 0 {
		r.Fail("node name of %d bytes", len(p))
	}
	return coterie.NodeID(p)
}

// limits bound the keys and values that are read.
type limits struct {
	key, value int
	known      map[string]*item // whose keys are not copied; may be nil
}

func (l limits) readKey(r *wire.Reader) string {
	p := r.Bytes()
	if len(p) > l.key {
		r.Fail("key of %d bytes, limit %d", len(p), l.key)
	}
	if it := l.known[string(p)]; it != nil {
		return it.key
	}
	return string(p)
}

func readFormat(b []byte, what string) (wire.Reader, error) {
	r := wire.NewReader(b)
	_, err := r.Format(format, "leaderless", what)
	return r, err
}

// decodeBatch reads a payload wholly; the messages are appended to list.
func decodeBatch(payload []byte, l limits, list []message) (h header, _ []message, err error) {
	r, err := readFormat(payload, "message")
	if err != nil {
		return h, nil, err
	}
	h = header{
		incarnation: r.Uvarint(), start: r.Uvarint(), clock: r.Uvarint(), echoStart: r.Uvarint(), echoClock: r.Uvarint(),
		ring: r.Uint64(), serving: r.Bool(),
	}
	if h.clock > maxClock || h.echoClock > maxClock {
		r.Fail("clock readings %d and %d", h.clock, h.echoClock)
	}
	for r.Len() > 0 {
		list = append(list, message{})
		l.readMessage(&r, &list[len(list)-1])
	}
	if err := r.Done(); err != nil {
		return h, nil, fmt.Errorf("leaderless: message: %w", err)
	}
	return h, list, nil
}

func (l limits) readMessage(r *wire.Reader, m *message) {
	m.kind = kind(r.Byte())
	switch m.kind {
	case msgHello:
		m.ask = r.Bool()
	case msgSaved:
		m.epoch, m.ask = r.Uvarint(), r.Bool()
	case msgRejected:
		m.incarnation, m.ask = r.Uvarint(), r.Bool()
	case msgHint:
		m.key, m.target = l.readKey(r), readNode(r)
	default:
		m.op = r.Uvarint()
		l.readOp(r, m)
	}
}

func (l limits) readOp(r *wire.Reader, m *message) {
	switch m.kind {
	case msgGet:
		m.key = l.readKey(r)
	case msgGot, msgMinted, msgStored:
		m.set = readSet(r)
		m.origins = readOrigins(r)
	case msgMint:
		m.low, m.key, m.target = r.Uvarint(), l.readKey(r), readNode(r)
		m.context = r.Bytes()
		if _, err := parseParts(nil, m.context, true); err != nil {
			r.Fail("%v", err)
		}
		m.value = r.Bytes()
		if len(m.value) > l.value {
			r.Fail("value of %d bytes, limit %d", len(m.value), l.value)
		}
	case msgStore:
		m.key, m.target, m.more = l.readKey(r), readNode(r), r.Bool()
		age := r.Uvarint()
		if age > uint64(maxSpan) {
			r.Fail("age %d", age)
		}
		m.age = time.Duration(age)
		m.set = readSet(r)
		m.origins = readOrigins(r)
	case msgNack:
		if m.reason = r.Byte(); m.reason == 0 || m.reason > nackFull {
			r.Fail("reason %d", m.reason)
		}
	case msgSync:
		m.value = r.Bytes()
	default:
		r.Fail("kind %d", byte(m.kind))
	}
}

// String returns the message as diagrams show it.
func (m *message) String() string {
	switch m.kind {
	case msgHello, msgRejected, msgSync, msgSaved:
		return m.kind.String()
	case msgHint:
		return fmt.Sprintf("Owe %q to %s", m.key, m.target)
	case msgGet, msgMint:
		return fmt.Sprintf("%v %q op=%d", m.kind, m.key, m.op)
	case msgStore:
		return fmt.Sprintf("Store %q %v op=%d", m.key, m.set, m.op)
	case msgGot, msgMinted, msgStored:
		return fmt.Sprintf("%v %v op=%d", m.kind, m.set, m.op)
	default:
		return fmt.Sprintf("%v reason=%d op=%d", m.kind, m.reason, m.op)
	}
}

package fragment

import "github.com/coterie-go/coterie/internal/wire"

const (
	mark         = 0xf7 // the first byte: no message of a protocol begins so
	burstFormat  = 1    // chain and primarybackup of release 7 send such fragments beside the stream, until the stream is acknowledged
	streamFormat = 2
	maxHeader    = 32 // bytes of a fragment beside its data
)

const (
	kindMore  = iota + 1 // a fragment that another fragment of its payload follows
	kindLast             // the last fragment of a payload
	kindAck              // a fragment has arrived
	kindReset            // the receiver lacks fragments that it has acknowledged, for example after a restart
	kindProbe            // see Fits
)

// message is: mark | format | kind | stream | number | done | data.
type message struct {
	kind   byte
	stream uint64 // random
	number uint64 // the fragment's place in the stream, from 0
	done   uint64 // all fragments before this number have arrived, as far as the author knows
	data   []byte
}

func (m message) encode() []byte {
	b := append(make([]byte, 0, maxHeader+len(m.data)), mark, streamFormat, m.kind)
	b = wire.AppendUint64(b, m.stream)
	b = wire.AppendUvarint(b, m.number)
	b = wire.AppendUvarint(b, m.done)
	return append(b, m.data...)
}

func decode(payload []byte) (m message, err error) {
	r := wire.NewReader(payload[1:])
	format, err := r.Format(streamFormat, "fragment")
	if err != nil {
		return m, err
	}
	m = message{kind: r.Byte(), stream: r.Uint64(), number: r.Uvarint(), done: r.Uvarint(), data: r.Rest()}
	if format != streamFormat || m.kind < kindMore || m.kind > kindProbe || (m.kind != kindProbe && len(m.data) > maxFragment) {
		r.Fail("format %d and kind %d with %d bytes", format, m.kind, len(m.data))
	}
	return m, r.Done()
}

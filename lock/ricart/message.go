package ricart

import "github.com/coterie-go/coterie/internal/wire"

// A message is: format byte | kind | time | name; the record, kindBound, is the same without a name.
// A permission continues: response | request.
const (
	format     = 1
	formatKeep = 2 // with Config.Keep: the kinds kindBound and kindPermission

	kindRequest    = 1
	kindReply      = 2 // carries the time of the request that it answers
	kindBound      = 3 // the record: no later time was seen or used
	kindPermission = 4 // a response, a request, or both; its time is the clock of the sender
)

// message is every payload and record of the package.
type message struct {
	kind byte
	time uint64 // 1 to maxTime
	name string // empty in a bound
	keep bool   // the message has formatKeep

	response uint64 // the time of the receiver's request that this permission answers; 0 if none
	request  uint64 // the time of the sender's request; 0 if none
}

func (m message) encode() []byte {
	b := make([]byte, 0, 2+10+2+len(m.name))
	b = wire.AppendUvarint(append(b, format, m.kind), m.time)
	if m.keep {
		b[0] = formatKeep
	}
	if m.kind != kindBound {
		b = wire.AppendString(b, m.name)
	}
	if m.kind == kindPermission {
		b = wire.AppendUvarint(wire.AppendUvarint(b, m.response), m.request)
	}
	return b
}

func decode(payload []byte) (message, error) {
	r := wire.NewReader(payload)
	f, err := r.Format(formatKeep, "ricart message")
	if err != nil {
		return message{}, err
	}
	m := message{kind: r.Byte(), keep: f == formatKeep}
	if m.kind < kindRequest || m.kind > kindPermission || m.kind != kindBound && m.keep != (m.kind == kindPermission) {
		r.Fail("kind %d", m.kind)
	}
	m.time = r.Uvarint()
	if m.time == 0 || m.time > maxTime {
		r.Fail("time %d", m.time)
	}
	if m.kind != kindBound {
		m.name = r.String()
	}
	if m.kind == kindPermission {
		m.response, m.request = r.Uvarint(), r.Uvarint()
		if m.request > m.time {
			r.Fail("request %d at time %d", m.request, m.time)
		}
	}
	if err := r.Done(); err != nil {
		return message{}, err
	}
	return m, nil
}

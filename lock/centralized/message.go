package centralized

import (
	"fmt"

	"github.com/coterie-go/coterie/internal/wire"
)

// A message is: format byte | kind | epoch | fields of its kind. The record, kindState, has a number and an epoch.
const (
	format = 1

	kindRequest byte = iota // with the epoch that the sender has promised, as all messages to a coordinator
	kindGrant
	kindRelease   // this request and all before it of the sender, for this name, are over
	kindHolding   // a node answers the grant of a name that it holds already; a coordinator answers a question
	kindClaim     // a coordinator asks for a promise, and for a report of the held names from this name on
	kindPromise   // the response: the held names
	kindRejection // to a coordinator whose epoch is over
	kindState     // the record
)

// pageBytes is about how long a report may be; a claim asks for the rest.
const pageBytes = 16 << 10

// message is any message; which fields count depends on the kind.
type message struct {
	kind   byte
	epoch  uint64
	name   string    // the lock's name; in a Claim or Promise, the name at which the report begins
	number uint64    // the request's number; in a Promise, the number of the sender's last request
	token  uint64    // Grant
	over   bool      // Claim: give up the holdings of earlier epochs. Promise: they are given up
	more   bool      // Promise: the report goes on after held
	held   []holding // Promise, in the order of names
}

// holding is a name that a node holds.
type holding struct {
	name          string
	number, token uint64
}

func (m message) encode() []byte {
	b := make([]byte, 0, 24+len(m.name))
	b = wire.AppendUvarint(append(b, format, m.kind), m.epoch)
	if m.kind == kindRejection {
		return b
	}
	b = wire.AppendString(b, m.name)
	switch m.kind {
	case kindClaim:
		return wire.AppendBool(b, m.over)
	case kindPromise:
		b = wire.AppendBool(wire.AppendUvarint(b, m.number), m.over)
		b = wire.AppendUvarint(wire.AppendBool(b, m.more), uint64(len(m.held)))
		for _, h := range m.held {
			b = wire.AppendUvarint(wire.AppendUvarint(wire.AppendString(b, h.name), h.number), h.token)
		}
		return b
	case kindGrant:
		return wire.AppendUvarint(wire.AppendUvarint(b, m.number), m.token)
	}
	return wire.AppendUvarint(b, m.number)
}

// open takes format and kind off.
func open(payload []byte) (wire.Reader, byte, error) {
	r := wire.NewReader(payload)
	if _, err := r.Format(format, "centralized message"); err != nil {
		return r, 0, err
	}
	return r, r.Byte(), nil
}

func decode(payload []byte) (message, error) {
	r, kind, err := open(payload)
	if err != nil {
		return message{}, err
	}
	m := message{kind: kind, epoch: readEpoch(&r)}
	if kind != kindRejection {
		m.name = r.String()
	}
	switch kind {
	case kindRequest, kindRelease, kindHolding:
		m.number = r.Uvarint()
	case kindGrant:
		m.number, m.token = r.Uvarint(), r.Uvarint()
		if m.token == 0 {
			r.Fail("token 0")
		}
	case kindClaim:
		m.over = r.Bool()
	case kindPromise:
		m.number, m.over, m.more = r.Uvarint(), r.Bool(), r.Bool()
		m.held = readHeld(&r, m.name)
		if m.more && len(m.held) == 0 {
			r.Fail("more after nothing")
		}
	case kindRejection:
	default:
		r.Fail("kind %d", kind)
	}
	if kind != kindRequest && m.epoch == 0 { // only a node that has never heard of a coordinator has promised no epoch
		r.Fail("epoch 0")
	}
	if err := r.Done(); err != nil {
		return message{}, fmt.Errorf("centralized: message: %w", err)
	}
	return m, nil
}

// readHeld reads a report, whose names rise from the first one asked for.
func readHeld(r *wire.Reader, from string) []holding {
	var held []holding
	for i := range r.Count(3) {
		h := holding{name: r.String(), number: r.Uvarint(), token: r.Uvarint()}
		if h.name < from || i > 0 && h.name == from || h.token == 0 {
			r.Fail("report of %q by token %d after %q", h.name, h.token, from)
			return nil
		}
		from = h.name
		held = append(held, h)
	}
	return held
}

func readEpoch(r *wire.Reader) uint64 {
	epoch := r.Uvarint()
	if epoch > maxEpoch {
		r.Fail("epoch %d", epoch)
	}
	return epoch
}

// state is the record: all data that a node must not forget.
type state struct{ incarnation, promised uint64 }

func (s state) encode() []byte {
	return wire.AppendUvarint(wire.AppendUvarint([]byte{format, kindState}, s.promised), s.incarnation)
}

func decodeState(b []byte) (state, error) {
	r, kind, err := open(b)
	if err != nil {
		return state{}, err
	}
	s := state{promised: readEpoch(&r), incarnation: r.Uvarint()}
	if kind != kindState {
		r.Fail("kind %d", kind)
	}
	if s.incarnation == 0 || s.incarnation >= 1<<(64-requestBits)-1 {
		r.Fail("incarnation %d", s.incarnation)
	}
	if err := r.Done(); err != nil {
		return state{}, fmt.Errorf("centralized: record: %w", err)
	}
	return s, nil
}

// Describe returns a short text for a message or a record.
func (c *Core) Describe(payload []byte) string {
	if s, err := decodeState(payload); err == nil {
		return fmt.Sprintf("State incarnation=%d promised=%d", s.incarnation, s.promised)
	}
	m, err := decode(payload)
	if err != nil {
		return err.Error()
	}
	switch m.kind {
	case kindClaim:
		return fmt.Sprintf("Claim epoch=%d from=%q over=%t", m.epoch, m.name, m.over)
	case kindPromise:
		return fmt.Sprintf("Promise epoch=%d from=%q held=%d more=%t over=%t", m.epoch, m.name, len(m.held), m.more, m.over)
	case kindRejection:
		return fmt.Sprintf("Refusal epoch=%d", m.epoch)
	case kindGrant:
		return fmt.Sprintf("Grant %q epoch=%d number=%#x token=%#x", m.name, m.epoch, m.number, m.token)
	}
	kinds := map[byte]string{kindRequest: "Request", kindRelease: "Release", kindHolding: "Holding"}
	return fmt.Sprintf("%s %q epoch=%d number=%#x", kinds[m.kind], m.name, m.epoch, m.number)
}

// isQuestion reports whether a message asks if another node holds the name; see try.go. No real request has the number 0.
func (m message) isQuestion() bool { return m.kind == kindRequest && m.epoch == 0 && m.number == 0 }

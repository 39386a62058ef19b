package recovery

import (
	"fmt"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/link"
)

const format = 1

// The kinds of messages and records, with the fields that they use.
const (
	kindData       byte = iota + 1 // round, vector, stable, steps, body
	kindStatus                     // round, stable, lost, checkpoints
	kindCopy                       // stable, steps
	kindCopied                     // steps without payloads
	kindAsk                        // round is the horizon of the restarted node
	kindResponse                   // round as in the question, lost, steps
	kindLog                        // a record: steps, lost
	kindCheckpoint                 // a record: round, vector, lost, body
)

// message is a message or a record. An unused field takes one byte.
type message struct {
	kind           byte
	round          uint64
	vector, stable Vector
	checkpoints    []Vector
	lost           []link.Set
	steps          []*step
	body           []byte
}

// The sources of a step, beside the places of the members.
const (
	fromInput = maxMembers + iota
	fromTick
)

// step is a determinant: all that is needed to repeat one call of the wrapped Core.
type step struct {
	owner, from int
	previous    uint64 // number of the owner's step before it
	vector      Vector // after the step
	time        int64  // Unix nanoseconds
	holders     uint64 // one bit for each member that is known to have a copy
	payload     []byte
}

func (s *step) number() uint64 { return s.vector[s.owner] }
func (s *step) size() int      { return len(s.payload) + 8*len(s.vector) + link.Overhead }

func appendVector(b []byte, v Vector) []byte {
	b = wire.AppendBool(b, v != nil)
	for _, n := range v {
		b = wire.AppendUvarint(b, n)
	}
	return b
}

func (c *Core) encode(m message) []byte {
	b := wire.AppendUint32(append(make([]byte, 0, 64+len(m.body)), format, m.kind), c.settings)
	b = appendVector(appendVector(wire.AppendUvarint(b, m.round), m.vector), m.stable)
	b = wire.AppendUvarint(b, uint64(len(m.checkpoints)))
	for _, v := range m.checkpoints {
		b = appendVector(b, v)
	}
	b = wire.AppendBool(b, m.lost != nil)
	for _, set := range m.lost {
		b = set.Append(b)
	}
	b = wire.AppendUvarint(b, uint64(len(m.steps)))
	for _, s := range m.steps {
		b = appendVector(wire.AppendUvarint(append(b, byte(s.owner), byte(s.from)), s.previous), s.vector)
		b = wire.AppendBytes(wire.AppendUvarint(wire.AppendVarint(b, s.time), s.holders), s.payload)
	}
	return append(b, m.body...)
}

func (c *Core) readVector(r *wire.Reader, required bool) Vector {
	if !r.Bool() {
		if required {
			r.Fail("a vector is missing")
		}
		return nil
	}
	v := make(Vector, len(c.peers))
	for i := range v {
		if v[i] = r.Uvarint(); v[i] > link.MaxNumber {
			r.Fail("step number %d", v[i])
		}
	}
	return v
}

// decode reads a message or record whose kind is from first to last.
func (c *Core) decode(b []byte, first, last byte) (m message, err error) {
	r := wire.NewReader(b)
	if _, err := r.Format(format, "recovery message or record"); err != nil {
		return m, err
	}
	if m.kind = r.Byte(); m.kind < first || m.kind > last {
		r.Fail("kind %d", m.kind)
	}
	if r.Uint32() != c.settings && r.Err() == nil {
		return m, fmt.Errorf("it was not written with Config.Members %q and Config.Method %d", c.cfg.Members, c.cfg.Method)
	}
	m.round, m.vector, m.stable = r.Uvarint(), c.readVector(&r, m.kind == kindData || m.kind == kindCheckpoint), c.readVector(&r, false)
	for range r.Int(maxCheckpoints + 1) {
		m.checkpoints = append(m.checkpoints, c.readVector(&r, true))
	}
	if r.Bool() {
		for range c.peers {
			m.lost = append(m.lost, link.ReadSet(&r))
		}
	}
	for range r.Count(8) {
		s := &step{owner: r.Int(len(c.peers) - 1), from: r.Int(fromTick), previous: r.Uvarint(), vector: c.readVector(&r, true)}
		s.time, s.holders, s.payload = r.Varint(), r.Uvarint(), r.Bytes()
		if r.Err() == nil && (s.from >= len(c.peers) && s.from < fromInput || s.number() <= s.previous) {
			r.Fail("step %d after %d from member %d", s.number(), s.previous, s.from)
		}
		m.steps = append(m.steps, s)
	}
	m.body = r.Rest()
	return m, r.Err()
}

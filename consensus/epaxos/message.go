package epaxos

import (
	"fmt"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/wire"
)

type kind byte

// The kinds up to kindInstance concern one instance.
const (
	kindPreAccept   kind = iota // batch
	kindPreAcceptOK             // deps
	kindAccept                  // deps and batch, or neither for a no-op
	kindAcceptOK
	kindCommit // deps, and the batch if the receiver may lack it
	kindRecover
	kindRecoverOK  // the whole state
	kindValidate   // batch
	kindValidateOK // invalid, rivals
	kindWaiting    // the instance is supported
	kindReject     // the higher ballot that the sender has promised, or the other batch that it holds
	kindInstance   // record: the whole state, without the batch if an earlier record has it
	kindStatus     // deps: the executed instances
	kindFetch      // deps: the instances that the sender does not need
	kindFetched    // a status that ends the response to a Fetch
	kindSnapshot   // message and record: base
)

var kindNames = [...]string{
	"PreAccept", "PreAcceptOK", "Accept", "AcceptOK", "Commit", "Recover", "RecoverOK", "Validate", "ValidateOK", "Waiting",
	"Refuse", "Instance", "Status", "Fetch", "Fetched", "Snapshot",
}

// formatUnique is the format of a message or record whose batch ends with a Unique. All others keep part.Format.
const formatUnique = 2

// message is a message or a record. The ballot of a message is state.promised.
type message struct {
	kind kind
	id   instanceID
	state
	invalid bool
	rivals  []instanceID
	base    base
	file    consensus.Snapshot
}

func (m *message) encode() []byte {
	var body []byte
	format := byte(part.Format)
	if m.batch != nil {
		if body = m.batch.encoded; m.batch.unique != 0 {
			format = formatUnique
		}
	}
	b := appendVector(append(make([]byte, 0, 20+4*len(m.deps)+len(body)), format, byte(m.kind)), m.deps)
	if m.kind <= kindInstance {
		b = append(appendID(b, m.id), byte(m.phase))
		b = wire.AppendBytes(wire.AppendUvarint(wire.AppendUvarint(b, m.promised), m.voted), body)
	}
	if m.kind == kindValidateOK {
		b = wire.AppendUvarint(wire.AppendBool(b, m.invalid), uint64(len(m.rivals)))
		for _, id := range m.rivals {
			b = appendID(b, id)
		}
	}
	if m.kind == kindSnapshot {
		b = part.AppendSnapshot(appendVector(appendVector(b, m.base.executed), m.base.floor), m.file)
	}
	return b
}

func (m *message) decode(payload []byte, members int) error {
	r := wire.NewReader(payload)
	format, err := r.Format(formatUnique, "epaxos message")
	if err != nil {
		return err
	}
	m.kind, m.deps = kind(r.Int(int(kindSnapshot))), readVector(&r, members)
	if m.kind <= kindInstance {
		m.id, m.phase = readID(&r, members), phase(r.Int(int(committed)))
		m.promised, m.voted = part.ReadNumber(&r), part.ReadNumber(&r)
		if body := r.Bytes(); body != nil {
			if m.batch, err = decodeBatch(body, format, members); err != nil {
				return err
			}
		}
	}
	if m.kind == kindValidateOK {
		m.invalid = r.Bool()
		for range r.Count(2) {
			m.rivals = append(m.rivals, readID(&r, members))
		}
	}
	if m.kind == kindSnapshot {
		m.base, m.file = base{executed: readVector(&r, members), floor: readVector(&r, members)}, part.ReadSnapshot(&r)
	}
	if r.Err() == nil && !m.complete() {
		r.Fail("%s lacks a field", kindNames[m.kind])
	}
	return r.Done()
}

// complete reports whether the message has the fields that its kind requires.
func (m *message) complete() bool {
	switch m.kind {
	case kindPreAccept, kindValidate:
		return m.batch != nil
	case kindAccept, kindRecoverOK:
		return m.batch != nil || m.deps == nil && m.phase != preAccepted
	case kindPreAcceptOK, kindStatus, kindFetch, kindFetched:
		return m.deps != nil
	case kindSnapshot:
		return m.base.executed != nil && m.base.floor != nil && m.base.executed.covers(m.base.floor) && m.file.Size > 0
	default:
		return true
	}
}

func appendID(b []byte, id instanceID) []byte {
	return wire.AppendUvarint(append(b, byte(id.owner)), id.number)
}

func readID(r *wire.Reader, members int) instanceID {
	id := instanceID{r.Int(members - 1), part.ReadNumber(r)}
	if id.number == 0 {
		r.Fail("instance 0")
	}
	return id
}

func appendVector(b []byte, v vector) []byte {
	b = append(b, byte(len(v)))
	for _, number := range v {
		b = wire.AppendUvarint(b, number)
	}
	return b
}

func readVector(r *wire.Reader, members int) vector {
	if n := int(r.Byte()); n != members {
		if n != 0 {
			r.Fail("a vector of %d members in a cluster of %d", n, members)
		}
		return nil
	}
	v := make(vector, members)
	for i := range v {
		v[i] = part.ReadNumber(r)
	}
	return v
}

// The kinds of a command in a batch. Only the command of a session carries its id.
const (
	commandPlain = iota
	commandRead
	commandOnce
)

// encode sets b.encoded. The commands then share its memory. They have size bytes together.
func (b *batch) encode(size int) {
	out := wire.AppendBool(appendVector(make([]byte, 0, 40+4*len(b.initial)+size+6*len(b.commands)), b.initial), b.barrier)
	out = wire.AppendUvarint(wire.AppendUvarint(wire.AppendUvarint(out, b.incarnation), b.oldest), uint64(len(b.commands)))
	for i := range b.commands {
		command := &b.commands[i]
		switch {
		case command.once:
			out = wire.AppendUvarint(append(out, commandOnce), command.ID-b.oldest)
		case command.Read:
			out = append(out, commandRead)
		default:
			out = append(out, commandPlain)
		}
		out = wire.AppendBytes(out, command.Data)
		command.Data = out[len(out)-len(command.Data) : len(out) : len(out)]
	}
	if b.unique != 0 {
		out = wire.AppendUint64(out, b.unique)
	}
	b.encoded = out
}

func decodeBatch(encoded []byte, format byte, members int) (*batch, error) {
	r := wire.NewReader(encoded)
	b := &batch{initial: readVector(&r, members), barrier: r.Bool(), incarnation: r.Uvarint(), oldest: r.Uvarint(), encoded: encoded}
	if b.initial == nil {
		r.Fail("a batch without dependencies")
	}
	b.commands = make([]Command, r.Int(maxBatchCommands))
	for i := range b.commands {
		command := &b.commands[i]
		switch kind := r.Byte(); kind {
		case commandPlain:
		case commandRead:
			command.Read = true
		case commandOnce:
			command.once, command.ID = true, b.oldest+r.Uvarint()
		default:
			r.Fail("command of kind %d", kind)
		}
		command.Data = r.Bytes()
	}
	if format == formatUnique {
		if b.unique = r.Uint64(); b.unique == 0 {
			r.Fail("a batch with the Unique 0")
		}
	}
	return b, r.Done()
}

// Describe returns a line about a message or a record, for traces.
func (c *Core) Describe(payload []byte) string {
	payload, _ = part.Unwrap(payload)
	if line := part.Describe(payload); line != "" {
		return line
	}
	var m message
	switch err := m.decode(payload, len(c.rows)); {
	case err != nil:
		return err.Error()
	case m.kind == kindSnapshot:
		return fmt.Sprintf("Snapshot executed=%v floor=%v", m.base.executed, m.base.floor)
	case m.kind > kindInstance:
		return fmt.Sprint(kindNames[m.kind], " ", m.deps)
	case m.deps == nil && m.batch != nil:
		m.deps = m.batch.initial
	}
	return fmt.Sprintf("%s %s.%d ballot=%d deps=%v", kindNames[m.kind], c.roster.IDs[m.id.owner], m.id.number, m.promised, m.deps)
}

package abd

import (
	"cmp"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// format is the version of messages and records, their first byte.
const format = 1

// The first bytes of the record of the identities. Each format is written only when all servers can read it.
const (
	directoryFormat = 2
	gatedFormat     = 3 // adds the gate's proofs, a recovery in progress, and the checksum of the System
)

func isDirectory(record []byte) bool {
	return len(record) > 0 && (record[0] == directoryFormat || record[0] == gatedFormat)
}

// The kinds of messages, the second byte.
const (
	msgQuery  = 1 // round, whether the value is wanted, key
	msgReport = 2 // round, register
	msgStore  = 3 // round, key, register
	msgStored = 4 // round

	msgAskPage = 5 // round, whether after a key, key: a server that has forgotten asks for all registers
	msgPage    = 6 // round, whether it is the last, the key of msgAskPage, records
)

// maxSeq limits the sequence number of a timestamp. No honest node reaches it.
const maxSeq = 1 << 62

// maxID limits the length of the writer's name in a timestamp.
const maxID = 1 << 10

// timestamp orders the writes of one register by sequence number, then by writer. The nonce distinguishes the writes of
// two incarnations of a writer. The second incarnation may not know the writes that the first had begun.
type timestamp struct {
	seq    uint64
	writer coterie.NodeID
	nonce  uint64
}

func (t timestamp) compare(u timestamp) int {
	return cmp.Or(cmp.Compare(t.seq, u.seq), cmp.Compare(t.writer, u.writer), cmp.Compare(t.nonce, u.nonce))
}

func (t timestamp) after(u timestamp) bool { return t.compare(u) > 0 }

func (t timestamp) String() string { return fmt.Sprintf("%d.%s.%04x", t.seq, t.writer, t.nonce>>48) }

type message struct {
	kind      byte
	round     uint64
	wantValue bool
	key       string
	register
	page [][]byte
}

// encode returns the payload.
func (m message) encode() []byte {
	b := make([]byte, 0, 48+len(m.key)+len(m.at.writer)+len(m.value))
	b = wire.AppendUint64(append(b, format, m.kind), m.round)
	switch m.kind {
	case msgQuery, msgAskPage:
		b = wire.AppendString(wire.AppendBool(b, m.wantValue), m.key)
	case msgStore:
		b = appendRegister(wire.AppendString(b, m.key), m.register)
	case msgReport:
		b = appendRegister(b, m.register)
	case msgPage:
		b = wire.AppendString(wire.AppendBool(b, m.wantValue), m.key)
		b = wire.AppendUvarint(b, uint64(len(m.page)))
		for _, record := range m.page {
			b = wire.AppendBytes(b, record)
		}
	}
	return b
}

// decodeMessage reads a payload. The value is a part of the payload. A key or a value may be longer than this node's
// limits. It was written under the limits of another node or an earlier configuration, and must stay readable.
func decodeMessage(payload []byte) (message, error) {
	r := wire.NewReader(payload)
	if _, err := r.Format(format, "abd message"); err != nil {
		return message{}, err
	}
	m := message{kind: r.Byte(), round: r.Uint64()}
	switch m.kind {
	case msgPage:
		m.wantValue, m.key = r.Bool(), r.String()
		for range r.Count(1) {
			m.page = append(m.page, r.Bytes())
		}
	case msgQuery, msgAskPage:
		m.wantValue, m.key = r.Bool(), r.String()
	case msgStore:
		m.key = r.String()
		m.register = readRegister(&r)
		if m.at == (timestamp{}) {
			r.Fail("store without a timestamp")
		}
	case msgReport:
		m.register = readRegister(&r)
	case msgStored:
	default:
		r.Fail("kind %d", m.kind)
	}
	if err := r.Done(); err != nil {
		return message{}, fmt.Errorf("abd: message: %w", err)
	}
	return m, nil
}

// appendRegister appends the timestamp and then the value. The value has no length, so it must come last. The value is
// nil if it was not requested, or if the register was never written. A nil value differs from an empty one.
func appendRegister(b []byte, r register) []byte {
	b = wire.AppendString(wire.AppendUvarint(b, r.at.seq), r.at.writer)
	b = wire.AppendBool(wire.AppendUint64(b, r.at.nonce), r.value != nil)
	return append(b, r.value...)
}

func readRegister(r *wire.Reader) register {
	var reg register
	reg.at.seq = r.Uvarint()
	writer := r.Bytes()
	reg.at.nonce = r.Uint64()
	if reg.at.seq > maxSeq || len(writer) > maxID {
		r.Fail("timestamp %d of a writer with a name of %d bytes", reg.at.seq, len(writer))
	}
	reg.at.writer = coterie.NodeID(writer)
	if r.Bool() {
		if reg.value = r.Rest(); reg.value == nil {
			reg.value = []byte{}
		}
	}
	return reg
}

// recordSize estimates the length of a record.
func recordSize(key string, r register) int { return 32 + len(key) + len(r.at.writer) + len(r.value) }

// encodeRecord returns the journal record of a stored register.
func encodeRecord(key string, r register) []byte {
	b := make([]byte, 0, recordSize(key, r))
	return appendRegister(wire.AppendString(append(b, format), key), r)
}

func decodeRecord(record []byte) (string, register, error) {
	r := wire.NewReader(record)
	if f, err := r.Format(gatedFormat, "abd record"); err != nil {
		return "", register{}, err
	} else if f != format {
		r.Fail("no format byte")
	}
	key := r.String()
	reg := readRegister(&r)
	if err := r.Done(); err != nil {
		return "", register{}, fmt.Errorf("abd: record: %w", err)
	}
	return key, reg, nil
}

// Describe returns a short description of a payload or a record.
func (c *Core) Describe(payload []byte) string {
	if greeting.Is(payload) {
		return greeting.Describe(payload)
	}
	payload, _ = greeting.Unwrap(payload)
	if isDirectory(payload) {
		return "folders"
	}
	if m, err := decodeMessage(payload); err == nil {
		switch m.kind {
		case msgQuery:
			return fmt.Sprintf("Query key=%q round=%d", m.key, m.round)
		case msgStore:
			return fmt.Sprintf("Store key=%q at=%v round=%d", m.key, m.at, m.round)
		case msgReport:
			return fmt.Sprintf("Report at=%v round=%d", m.at, m.round)
		case msgStored:
			return fmt.Sprintf("Stored round=%d", m.round)
		case msgAskPage:
			return fmt.Sprintf("AskPage after=%q round=%d", m.key, m.round)
		case msgPage:
			return fmt.Sprintf("Page registers=%d after=%q round=%d", len(m.page), m.key, m.round)
		}
	}
	key, r, err := decodeRecord(payload)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("register key=%q at=%v", key, r.at)
}

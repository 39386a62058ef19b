package part

import (
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// Format is the first byte of the messages and records of a Core that has a Roster and a Transfer. The second byte is the
// kind. The kinds from 240 on belong to this package.
const Format = 1

const (
	kindRoster = 240 + iota
	kindPull
	kindChunk
	kindEnvelope // the identity of the sender's disk, and then a message
)

const envelopeBytes = 10

// Unwrap returns the message inside the output of Roster.Wrap, and the sender's disk. Other payloads stay as they are.
func Unwrap(payload []byte) (message []byte, disk greeting.ID) {
	if len(payload) < envelopeBytes || !hasKind(payload, kindEnvelope) {
		return payload, 0
	}
	r := wire.NewReader(payload[2:envelopeBytes])
	return payload[envelopeBytes:], greeting.ID(r.Uint64())
}

func hasKind(payload []byte, kind byte) bool {
	return len(payload) >= 2 && payload[0] == Format && payload[1] == kind
}

// Open checks the format byte, and returns a Reader of the rest. An error calls the payload by the name.
// A payload of a newer format could otherwise decode as another vote or entry.
func Open(name string, payload []byte) (wire.Reader, error) {
	r := wire.NewReader(payload)
	_, _ = r.Format(Format, name)
	return r, r.Err()
}

// ReadNumber reads a number that is small enough for sums without overflow.
func ReadNumber(r *wire.Reader) uint64 {
	v := r.Uvarint()
	if v > 1<<58 {
		r.Fail("number %d out of range", v)
	}
	return v
}

// AppendSnapshot appends the description of a snapshot.
func AppendSnapshot(b []byte, s consensus.Snapshot) []byte {
	return wire.AppendUint64(wire.AppendUvarint(wire.AppendString(b, s.Name), uint64(s.Size)), s.Checksum)
}

// ReadSnapshot reads the output of AppendSnapshot.
func ReadSnapshot(r *wire.Reader) consensus.Snapshot {
	return consensus.Snapshot{Name: r.String(), Size: int64(ReadNumber(r)), Checksum: r.Uint64()}
}

// Describe returns a line about a payload of a Roster or a Transfer, and "" for every other payload.
func Describe(payload []byte) string {
	switch {
	case greeting.Is(payload):
		return greeting.Describe(payload)
	case IsRoster(payload):
		return "Roster"
	case hasKind(payload, kindPull):
		return "PullSnapshot"
	case hasKind(payload, kindChunk):
		return "SnapshotPiece"
	}
	return ""
}

package registry

import (
	"fmt"

	"github.com/coterie-go/coterie/internal/wire"
)

// maxMetadata bounds the encoded instances and tombstones of one member, in bytes.
const maxMetadata = 1 << 20

// metadata holds the registrations and removals of one member.
type metadata struct {
	records    []record
	tombstones []uint64 // the tokens of removed registrations
}

// record is one registration. The instance stays encoded, so that a malformed instance hides no other.
type record struct {
	token    uint64 // random
	rank     uint64 // the time of the registration, in milliseconds since 1970
	instance string
}

func (m *metadata) encode() []byte {
	b := wire.AppendUvarint([]byte{format}, uint64(len(m.records)))
	for _, r := range m.records {
		b = wire.AppendString(wire.AppendUvarint(wire.AppendUint64(b, r.token), r.rank), r.instance)
	}
	b = wire.AppendUvarint(b, uint64(len(m.tombstones)))
	for _, token := range m.tombstones {
		b = wire.AppendUint64(b, token)
	}
	return b
}

// decodeMetadata reads the metadata of a member. A member without metadata has no instances.
func decodeMetadata(b []byte) (m metadata, err error) {
	if len(b) == 0 {
		return m, nil
	}
	r := wire.NewReader(b)
	if _, err := r.Format(format, "registry metadata"); err != nil {
		return m, err
	}
	if len(b) > maxMetadata {
		r.Fail("%d bytes, at most %d", len(b), maxMetadata)
	}
	for range r.Count(10) {
		m.records = append(m.records, record{r.Uint64(), r.Uvarint(), r.String()})
	}
	for range r.Count(8) {
		m.tombstones = append(m.tombstones, r.Uint64())
	}
	if err := r.Done(); err != nil {
		return metadata{}, fmt.Errorf("%w metadata: %w", ErrInvalid, err)
	}
	return m, nil
}

package clock

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// VectorEncoder encodes the vectors of one stream and writes each node id only once. In a Vector's own encoding, ids
// are most of the bytes. One VectorDecoder must read its whole output in order, as on one TCP connection or in one
// file. After a reconnection, use a new encoder and a new decoder. Over links that lose messages use
// Vector.AppendBinary.
//
// The zero value is ready to use. It is not safe for concurrent use.
type VectorEncoder struct {
	known []knownID // by id
}

// knownID is a node id and its number in the stream.
type knownID struct {
	id     coterie.NodeID
	number uint64
}

// AppendVector appends the encoding of v in three parts:
//   - a format byte
//   - the number of ids that are new to the stream, and these ids; they get the next numbers
//   - the number of entries and, for each, the number of its id and the count
//
// It never fails.
func (e *VectorEncoder) AppendVector(b []byte, v Vector) []byte {
	b = append(b, format)
	// New ids are rare: first try without them, and learn the ids if one is new.
	if whole, ok := e.appendEntries(append(b, 0), v); ok {
		return whole
	}
	fresh := e.learn(v)
	b = wire.AppendUvarint(b, uint64(len(fresh)))
	for _, id := range fresh {
		b = wire.AppendString(b, id)
	}
	b, _ = e.appendEntries(b, v)
	return b
}

// appendEntries appends the entries. It fails if an id is unknown to the stream.
func (e *VectorEncoder) appendEntries(b []byte, v Vector) ([]byte, bool) {
	b = wire.AppendUvarint(b, uint64(len(v.entries.Get())))
	at := len(b)
	b = slices.Grow(b, len(v.entries.Get())*2*binary.MaxVarintLen64)
	b = b[:cap(b)]
	k := 0
	entries := v.entries.Get()
	for i := range entries {
		x := &entries[i]
		for k < len(e.known) && e.known[k].id != x.id {
			k++
		}
		if k == len(e.known) {
			return nil, false
		}
		at = putUvarint(b, at, e.known[k].number)
		at = putUvarint(b, at, x.n)
		k++
	}
	return b[:at], true
}

// learn assigns numbers to the ids of v that are new to the stream, and returns these ids.
func (e *VectorEncoder) learn(v Vector) (fresh []coterie.NodeID) {
	k := e.known
	for id := range v.All() {
		for len(k) > 0 && k[0].id != id && k[0].id < id {
			k = k[1:]
		}
		if len(k) == 0 || k[0].id != id {
			fresh = append(fresh, id)
		}
	}
	for _, id := range fresh {
		e.known = append(e.known, knownID{id, uint64(len(e.known))})
	}
	slices.SortFunc(e.known, func(a, b knownID) int { return strings.Compare(string(a.id), string(b.id)) })
	return fresh
}

// VectorDecoder decodes the output of one VectorEncoder. The zero value is ready to use. It is not safe for concurrent
// use.
type VectorDecoder struct {
	// MaxIDBytes limits the memory that a stream can make the decoder use for ids; default 1 MiB. It counts the bytes
	// of all ids, plus 16 for each.
	MaxIDBytes int

	ids  []coterie.NodeID // by number
	size int
}

// DecodeVector sets v from the next encoding of the stream. It reuses the memory of v if that is large enough. After an
// error v and the decoder are unchanged, but the rest of the stream cannot be decoded. For a newer format it returns a
// *coterie.FormatError.
func (d *VectorDecoder) DecodeVector(b []byte, v *Vector) error {
	r := wire.NewReader(b)
	if _, err := r.Format(format, "vector stream"); err != nil {
		return err
	}
	limit := d.MaxIDBytes
	if limit == 0 {
		limit = 1 << 20
	}
	ids, size := d.ids, d.size
	for range r.Count(1) {
		id := r.Bytes()
		if size += len(id) + 16; size > limit {
			r.Fail("ids exceed MaxIDBytes, %d", limit)
			break
		}
		// Readers see no element beyond len(d.ids) until the new length is stored.
		ids = append(ids, coterie.NodeID(id))
	}
	if err := d.decodeEntries(r, ids, nil); err != nil {
		return fmt.Errorf("clock: vector stream: %w", err)
	}
	_ = d.decodeEntries(r, ids, v)
	d.ids, d.size = ids, size
	return nil
}

// decodeEntries checks the entries and, if v is not nil, stores them.
func (*VectorDecoder) decodeEntries(r wire.Reader, ids []coterie.NodeID, v *Vector) error {
	count := r.Count(2)
	var entries []entry
	if v != nil {
		entries = v.entries.Resize(count)
	}
	var last coterie.NodeID
	for i := range count {
		number, n := r.Uvarint(), r.Uvarint()
		if number >= uint64(len(ids)) || n == 0 || n >= MaxTime || i > 0 && ids[number] <= last {
			r.Fail("invalid entry %d for id %d", n, number)
			break
		}
		last = ids[number]
		if v != nil {
			entries[i] = entry{last, n}
		}
	}
	return r.Done()
}

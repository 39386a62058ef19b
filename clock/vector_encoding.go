package clock

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// AppendBinary appends the encoding of v: a format byte, the number of entries, and then the entries in the order of
// node ids. Each entry is the id's length, the id and the count. All numbers are varints. It never fails. Equal
// vectors have equal encodings. If one stream carries many vectors of the same nodes, use a VectorEncoder: it writes
// each id once.
func (v Vector) AppendBinary(b []byte) ([]byte, error) {
	b = slices.Grow(b, v.sizeBound())
	b = append(b, format)
	b = wire.AppendUvarint(b, uint64(len(v.entries.Get())))
	at := len(b)
	b = b[:cap(b)] // written by index: the room is there, and append would ask for each byte
	entries := v.entries.Get()
	for i := range entries {
		e := &entries[i]
		at = putUvarint(b, at, uint64(len(e.id)))
		at += copy(b[at:], e.id)
		at = putUvarint(b, at, e.n)
	}
	return b[:at], nil
}

// MarshalBinary returns the encoding of v; see AppendBinary.
func (v Vector) MarshalBinary() ([]byte, error) { return v.AppendBinary(nil) }

// UnmarshalBinary sets v from its encoding. It reuses the memory of v if that is large enough, and the ids of v if
// they are the same. So a steady stream decodes without allocation. It returns an error for malformed bytes and leaves
// v unchanged. It rejects unsorted or duplicate ids, and counts of MaxTime or more. For a newer format it returns a
// *coterie.FormatError. It ignores a count of 0.
func (v *Vector) UnmarshalBinary(b []byte) error {
	// The first pass checks and the second one stores, because v may change only when nothing can fail any more.
	if err := scanVector(b, func(int, []byte, uint64) {}); err != nil {
		return err
	}
	var entries []entry
	kept := 0
	_ = scanVector(b, func(left int, id []byte, n uint64) {
		if kept == 0 {
			entries = v.entries.Resize(left)
		}
		old := entries[kept].id
		if old != coterie.NodeID(id) { // compares without a copy
			old = coterie.NodeID(id)
		}
		entries[kept] = entry{old, n}
		kept++
	})
	v.entries.Resize(kept)
	return nil
}

// scanVector calls f with each entry that is not 0. The argument left is an upper bound of the number of entries from
// this one on.
func scanVector(b []byte, f func(left int, id []byte, n uint64)) error {
	r := wire.NewReader(b)
	if _, err := r.Format(format, "vector"); err != nil {
		return err
	}
	count := r.Count(2)
	var last []byte
	for i := range count {
		id, n := r.Bytes(), r.Uvarint()
		switch {
		case r.Err() != nil:
		case i > 0 && string(id) <= string(last):
			r.Fail("id %q is out of order after %q", id, last)
		case n >= MaxTime:
			r.Fail("count %d of node %q is too large", n, id)
		}
		if r.Err() != nil {
			break
		}
		if last = id; n > 0 {
			f(count-i, id, n)
		}
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("clock: vector: %w", err)
	}
	return nil
}

// putUvarint writes a varint at index at of b and returns the index after it.
func putUvarint(b []byte, at int, n uint64) int {
	for n >= 0x80 {
		b[at] = byte(n) | 0x80
		n >>= 7
		at++
	}
	b[at] = byte(n)
	return at + 1
}

// sizeBound returns an upper bound of the encoding's size in bytes.
func (v Vector) sizeBound() int {
	size := 1 + binary.MaxVarintLen64
	for _, e := range v.entries.Get() {
		size += len(e.id) + 2*binary.MaxVarintLen64
	}
	return size
}

// MarshalJSON returns an object of node ids and counts, {"a":1,"b":2}.
func (v Vector) MarshalJSON() ([]byte, error) {
	m := make(map[coterie.NodeID]uint64, len(v.entries.Get()))
	for _, e := range v.entries.Get() {
		m[e.id] = e.n
	}
	return json.Marshal(m)
}

// UnmarshalJSON sets v from an object of node ids and counts. An error leaves v unchanged.
func (v *Vector) UnmarshalJSON(b []byte) error {
	var m map[coterie.NodeID]uint64
	if err := json.Unmarshal(b, &m); err != nil {
		return fmt.Errorf("clock: vector: %w", err)
	}
	for id, n := range m {
		if n >= MaxTime {
			return fmt.Errorf("clock: vector: count of %q: %w", id, ErrOverflow)
		}
	}
	*v = VectorOf(m)
	return nil
}

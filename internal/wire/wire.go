// Package wire is the append-style varint codec of every message and record type. It has functions that append a
// field to a byte slice, and a Reader that reads fields and keeps its first error.
//
// A decoder built on it reads every field and then calls Done once. It changes no state before that. The Reader
// checks each length against the rest of the input before it allocates. So malicious input costs no more memory than
// its own size.
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/coterie-go/coterie"
)

// ErrMalformed is wrapped by every error of a Reader, except for a newer format. The input ended early, had bytes
// left over, or held a value out of range.
var ErrMalformed = errors.New("malformed input")

// AppendUvarint appends v in 1 to 10 bytes.
func AppendUvarint(b []byte, v uint64) []byte { return binary.AppendUvarint(b, v) }

// AppendVarint appends v, zigzag coded, in 1 to 10 bytes.
func AppendVarint(b []byte, v int64) []byte { return binary.AppendVarint(b, v) }

// AppendUint64 appends v in 8 bytes, big endian, so that the bytes sort like the values.
func AppendUint64(b []byte, v uint64) []byte { return binary.BigEndian.AppendUint64(b, v) }

// AppendUint32 appends v in 4 bytes, big endian.
func AppendUint32(b []byte, v uint32) []byte { return binary.BigEndian.AppendUint32(b, v) }

// AppendBool appends one byte, 1 for true.
func AppendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// AppendBytes appends a length and the bytes of p.
func AppendBytes(b, p []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(p))), p...)
}

// AppendString appends a length and the bytes of s, any string type.
func AppendString[S ~string](b []byte, s S) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// Reader reads fields from a byte slice. After its first error it returns only zero values. Bytes that it returns
// are sub-slices of the input without spare capacity, so an append to them copies. It is a value: a copy continues from
// the same position.
type Reader struct {
	rest []byte
	err  error
}

// NewReader returns a Reader of b. The bytes must not change while the Reader or its results are in use.
func NewReader(b []byte) Reader { return Reader{rest: b} }

// Fail makes the Reader fail with a reason, unless it has failed already. Call it for a value that is out of range
// for the caller. Later reads return zero values.
func (r *Reader) Fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
	}
	r.rest = nil
}

// Err returns the first error so far.
func (r *Reader) Err() error { return r.err }

// Done returns the first error. It also returns an error if bytes are left over.
func (r *Reader) Done() error {
	if r.err == nil && len(r.rest) > 0 {
		r.Fail("%d bytes left over", len(r.rest))
	}
	return r.err
}

// Len returns the number of bytes left.
func (r *Reader) Len() int { return len(r.rest) }

// Rest reads all bytes that are left.
func (r *Reader) Rest() []byte {
	p := slices.Clip(r.rest)
	r.rest = nil
	return p
}

// Uvarint reads an unsigned varint.
func (r *Reader) Uvarint() uint64 {
	if len(r.rest) > 0 && r.rest[0] < 0x80 {
		v := r.rest[0]
		r.rest = r.rest[1:]
		return uint64(v)
	}
	v, n := binary.Uvarint(r.rest)
	if n <= 0 {
		r.Fail("bad varint")
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// Varint reads a zigzag coded varint.
func (r *Reader) Varint() int64 {
	v, n := binary.Varint(r.rest)
	if n <= 0 {
		r.Fail("bad varint")
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// MaxCount is a limit for [Reader.Int] that no number of things in memory reaches.
const MaxCount = min(1<<40, math.MaxInt)

// Int reads an unsigned varint that must be at most limit, for sizes and small numbers.
func (r *Reader) Int(limit int) int {
	v := r.Uvarint()
	if v > uint64(limit) || v > math.MaxInt {
		r.Fail("number %d over its limit %d", v, limit)
		return 0
	}
	return int(v)
}

// Int64 is Int for a number that may not fit an int of 32 bits, such as a duration or the size of a file.
func (r *Reader) Int64(limit int64) int64 {
	v := r.Uvarint()
	if v > uint64(limit) {
		r.Fail("number %d over its limit %d", v, limit)
		return 0
	}
	return int64(v)
}

// Count reads the number of elements that follow, each at least minSize bytes long (1 if less). It fails if the
// input is too short for so many elements. So the result is safe as a size for an allocation.
func (r *Reader) Count(minSize int) int {
	v := r.Uvarint()
	if v > uint64(len(r.rest)/max(minSize, 1)) {
		r.Fail("count %d over what is left", v)
		return 0
	}
	return int(v)
}

// Uint64 reads 8 bytes, big endian.
func (r *Reader) Uint64() uint64 {
	if p := r.take(8); p != nil {
		return binary.BigEndian.Uint64(p)
	}
	return 0
}

// Uint32 reads 4 bytes, big endian.
func (r *Reader) Uint32() uint32 {
	if p := r.take(4); p != nil {
		return binary.BigEndian.Uint32(p)
	}
	return 0
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.rest) == 0 {
		r.Fail("ended early")
		return 0
	}
	v := r.rest[0]
	r.rest = r.rest[1:]
	return v
}

// Format reads a format byte, which must be from 1 to newest. Any other byte fails the Reader. The returned error is
// only for a newer format: a *coterie.FormatError. The words of what name the data in that error. Pass a name that is
// not constant as several words, because a concatenation would allocate in every call.
func (r *Reader) Format(newest byte, what ...string) (byte, error) {
	format := r.Byte()
	if format > newest {
		err := &coterie.FormatError{What: strings.Join(what, " "), Got: format, Max: newest}
		r.rest, r.err = nil, err
		return 0, err
	}
	if format == 0 {
		r.Fail("format 0")
	}
	return format, nil
}

// Bool reads one byte, which must be 0 or 1.
func (r *Reader) Bool() bool {
	v := r.Byte()
	if v > 1 {
		r.Fail("bad bool %d", v)
	}
	return v == 1
}

// Bytes reads a length and that many bytes, which are part of the input. It returns nil if there are none.
func (r *Reader) Bytes() []byte {
	n := r.Uvarint()
	if n == 0 {
		return nil
	}
	if n > uint64(len(r.rest)) {
		r.Fail("length %d over the %d bytes left", n, len(r.rest))
		return nil
	}
	return r.take(int(n))
}

// String reads a length and that many bytes, as a copy.
func (r *Reader) String() string { return string(r.Bytes()) }

// Fixed reads exactly n bytes, which are part of the input.
func (r *Reader) Fixed(n int) []byte { return r.take(n) }

func (r *Reader) take(n int) []byte {
	if n < 0 || n > len(r.rest) {
		r.Fail("ended early")
		return nil
	}
	p := r.rest[:n:n]
	r.rest = r.rest[n:]
	return p
}

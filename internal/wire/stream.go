package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"

	"github.com/coterie-go/coterie/internal/eof"
)

// Stream is a [Reader] that does not hold its whole input, for large snapshots. It has the same results and errors,
// and also returns the errors of its source. Returned bytes stay valid, but pin a buffer of 64 KiB or more.
type Stream struct {
	r    Reader
	from io.Reader // nil when r has the rest of the input
}

// NewStream returns a Stream of the bytes b, and then of the bytes of from. Either may be nil.
func NewStream(b []byte, from io.Reader) Stream {
	if from != nil {
		from = eof.NewReader(from) // else a failure could pass for the end of an older, shorter format
	}
	return Stream{NewReader(b), from}
}

// Ahead returns the Reader of the buffer, with at least n bytes unless the input has fewer.
func (s *Stream) Ahead(n int) *Reader {
	if s.from != nil && len(s.r.rest) < n {
		s.fill(n)
	}
	return &s.r
}

// fill allocates in steps, so a false length takes no more memory than the input has bytes.
func (s *Stream) fill(n int) {
	if s.r.err != nil {
		return
	}
	const step = 64 << 10
	more := max(n-len(s.r.rest), step)
	buffer := bytes.NewBuffer(append(make([]byte, 0, len(s.r.rest)+min(more, 16*step)+bytes.MinRead), s.r.rest...))
	_, err := io.CopyN(buffer, s.from, int64(more))
	if s.r.rest = buffer.Bytes(); err != nil {
		s.from = nil
	}
	if err != nil && !errors.Is(err, io.EOF) {
		s.r = Reader{err: err}
	}
}

// aheadOfList is Ahead for a number, and so many elements of a size.
func (s *Stream) aheadOfList(size int) *Reader {
	if s.from == nil {
		return &s.r
	}
	count, _ := binary.Uvarint(s.Ahead(binary.MaxVarintLen64).rest)
	return s.Ahead(binary.MaxVarintLen64 + size*int(min(count, uint64(math.MaxInt/2/size))))
}

// Fail is [Reader.Fail].
func (s *Stream) Fail(format string, args ...any) { s.r.Fail(format, args...) }

// Err is [Reader.Err].
func (s *Stream) Err() error { return s.r.err }

// Done is [Reader.Done].
func (s *Stream) Done() error { return s.Ahead(1).Done() }

// More reports whether bytes are left.
func (s *Stream) More() bool { return s.Ahead(1).Len() > 0 }

// Uvarint is [Reader.Uvarint].
func (s *Stream) Uvarint() uint64 { return s.Ahead(binary.MaxVarintLen64).Uvarint() }

// Varint is [Reader.Varint].
func (s *Stream) Varint() int64 { return s.Ahead(binary.MaxVarintLen64).Varint() }

// Int is [Reader.Int].
func (s *Stream) Int(limit int) int { return s.Ahead(binary.MaxVarintLen64).Int(limit) }

// Count is [Reader.Count]. It buffers minSize bytes for each element.
func (s *Stream) Count(minSize int) int { return s.aheadOfList(max(minSize, 1)).Count(minSize) }

// Uint64 is [Reader.Uint64].
func (s *Stream) Uint64() uint64 { return s.Ahead(8).Uint64() }

// Bool is [Reader.Bool].
func (s *Stream) Bool() bool { return s.Ahead(1).Bool() }

// Bytes is [Reader.Bytes].
func (s *Stream) Bytes() []byte { return s.aheadOfList(1).Bytes() }

// String is [Reader.String].
func (s *Stream) String() string { return string(s.Bytes()) }

// Fixed is [Reader.Fixed].
func (s *Stream) Fixed(n int) []byte { return s.Ahead(n).Fixed(n) }

// Byte is [Reader.Byte].
func (s *Stream) Byte() byte { return s.Ahead(1).Byte() }

// Len is [Reader.Len]. It buffers all bytes that are left.
func (s *Stream) Len() int { return s.Ahead(math.MaxInt).Len() }

// Rest is [Reader.Rest]. It buffers all bytes that are left.
func (s *Stream) Rest() []byte { return s.Ahead(math.MaxInt).Rest() }

// Package frame cuts a stream of bytes into frames with a kind, a length and a checksum.
//
//	format byte | kind byte | length, 4 bytes | CRC32C, 4 bytes | payload of that length
//
// Numbers are big endian. The checksum covers the payload, continued with the word kind<<28 | length, and so it
// protects the header as well.
package frame

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	// Format is the first byte of every frame.
	Format = 1
	// HeaderSize is the number of bytes before a payload.
	HeaderSize = 10
	// MaxLength is the largest length of a payload in bytes, because the length shares a word with the kind.
	MaxLength = 1<<28 - 1
	// MaxKind is the largest kind.
	MaxKind = 15
)

// These are the errors of a Reader, beside the errors of the stream and *coterie.FormatError.
var (
	ErrTooLarge = fmt.Errorf("frame over the limit: %w", coterie.ErrTooLarge)
	ErrBad      = errors.New("bad frame")
)

// SkippedError reports a frame over the limit that a Reader has skipped. The next frame can be read.
type SkippedError struct {
	Kind   byte
	Length int    // bytes of the payload
	Limit  int    // bytes that are allowed
	Start  []byte // the first bytes of the payload, Reader.Skim at most
}

// Error returns the length and the limit.
func (e *SkippedError) Error() string {
	return fmt.Sprintf("%v: %d bytes, at most %d", ErrTooLarge, e.Length, e.Limit)
}

// Unwrap returns ErrTooLarge.
func (e *SkippedError) Unwrap() error { return ErrTooLarge }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum is the checksum of a frame with a payload in two parts.
func Sum(kind byte, head, payload []byte) uint32 {
	sum := uint32(kind)<<28 | uint32(len(head)+len(payload))
	if len(head) > 0 {
		sum = crc32.Update(sum, castagnoli, head)
	}
	return crc32.Update(sum, castagnoli, payload)
}

// Append appends a frame whose checksum is known.
func Append(b []byte, kind byte, sum uint32, head, payload []byte) []byte {
	b = AppendHeader(b, kind, sum, len(head)+len(payload))
	return append(append(b, head...), payload...)
}

// AppendHeader appends the bytes before a payload.
func AppendHeader(b []byte, kind byte, sum uint32, length int) []byte {
	b = append(b, Format, kind)
	b = binary.BigEndian.AppendUint32(b, uint32(length))
	return binary.BigEndian.AppendUint32(b, sum)
}

// New is a frame on its own.
func New(kind byte, payload []byte) []byte {
	return Append(make([]byte, 0, HeaderSize+len(payload)), kind, Sum(kind, nil, payload), nil, payload)
}

// Size returns the size of the frame at the start of b. Append must have made the frame.
func Size(b []byte) int { return HeaderSize + int(binary.BigEndian.Uint32(b[2:])) }

// Reader reads frames from a stream. The returned payloads are parts of its chunks, which are never reused. A caller
// may keep them forever, and small payloads cost no allocation each.
type Reader struct {
	From  io.Reader
	Limit int    // bytes of a payload
	Skim  int    // if it is not 0, a frame over the limit is read past, and a SkippedError has so many bytes of it
	What  string // the name of a frame in a FormatError

	chunk      []byte
	start, end int // the part of chunk that was read and not yet returned
	size       int // the size of the newest chunk, not counting chunks that were made for a large frame
	largest    int // the size of the largest frame that has arrived whole
}

// Sizes of the chunks: they grow with the traffic, so that an idle connection is cheap.
const (
	minChunk = 512
	maxChunk = 64 << 10
)

// Buffered reports whether Next could return without reading from the stream.
func (r *Reader) Buffered() bool {
	have := r.chunk[r.start:r.end]
	return len(have) >= HeaderSize && len(have) >= Size(have)
}

// Begun reports whether a part of the next frame has been read. The stream's Read may call it.
func (r *Reader) Begun() bool { return r.end > r.start }

// Next returns the next frame, of kind 1 to MaxKind. At the end of the stream the error is io.EOF, or
// io.ErrUnexpectedEOF within a frame.
func (r *Reader) Next() (kind byte, payload []byte, err error) {
	for {
		have, need := r.chunk[r.start:r.end], HeaderSize
		if len(have) >= HeaderSize {
			length, err := r.check(have)
			if err != nil {
				return 0, nil, err
			}
			if length > r.Limit {
				return 0, nil, r.skip(have[1], length)
			}
			need += length
			if len(have) >= need {
				r.start += need
				r.largest = max(r.largest, need)
				return open(have[:need:need])
			}
		}
		if err := r.fill(need); err != nil {
			return 0, nil, err
		}
	}
}

// check returns the length that a header claims.
func (r *Reader) check(header []byte) (int, error) {
	h := wire.NewReader(header)
	if _, err := h.Format(Format, r.What); err != nil {
		return 0, err
	}
	if header[0] != Format {
		return 0, fmt.Errorf("%w: format %d", ErrBad, header[0])
	}
	if header[1] == 0 || header[1] > MaxKind {
		return 0, fmt.Errorf("%w: kind %d", ErrBad, header[1])
	}
	length := binary.BigEndian.Uint32(header[2:])
	if uint64(length) > uint64(r.Limit) && (r.Skim == 0 || length > MaxLength) {
		return 0, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, length, r.Limit)
	}
	return int(length), nil
}

// skip reads past a frame whose header is next in the chunk. It holds one chunk of the frame at a time.
func (r *Reader) skip(kind byte, length int) error {
	want := binary.BigEndian.Uint32(r.chunk[r.start+6:])
	skipped := &SkippedError{Kind: kind, Length: length, Limit: r.Limit}
	sum := uint32(kind)<<28 | uint32(length)
	r.start += HeaderSize
	fresh := false // the payloads of earlier frames are parts of the old chunk
	for length > 0 {
		if r.start == r.end {
			if !fresh {
				r.chunk, fresh = make([]byte, maxChunk), true
			}
			r.start, r.end = 0, 0
			if err := r.fill(1); errors.Is(err, io.EOF) {
				return io.ErrUnexpectedEOF
			} else if err != nil {
				return err
			}
		}
		part := r.chunk[r.start:min(r.end, r.start+length)]
		sum = crc32.Update(sum, castagnoli, part)
		if room := r.Skim - len(skipped.Start); room > 0 {
			skipped.Start = append(skipped.Start, part[:min(len(part), room)]...)
		}
		r.start += len(part)
		length -= len(part)
	}
	if sum != want {
		return fmt.Errorf("%w: wrong checksum", ErrBad)
	}
	return skipped
}

// open verifies a whole frame.
func open(frame []byte) (kind byte, payload []byte, err error) {
	kind, payload = frame[1], frame[HeaderSize:]
	if Sum(kind, nil, payload) != binary.BigEndian.Uint32(frame[6:]) {
		return 0, nil, fmt.Errorf("%w: wrong checksum", ErrBad)
	}
	if len(payload) == 0 {
		payload = nil // rather than keep a chunk
	}
	return kind, payload, nil
}

// renew moves the start of a frame that has need bytes in all to a new chunk. A chunk over maxChunk has at most twice the size of
// this start, or of the largest earlier frame. So a peer must send many bytes before its claim of a length allocates many.
func (r *Reader) renew(need int) {
	have := r.chunk[r.start:r.end]
	r.size = min(max(2*r.size, minChunk), maxChunk)
	r.chunk = make([]byte, max(r.size, min(need, 2*max(len(have), r.largest))))
	r.start, r.end = 0, copy(r.chunk, have)
	// The next frame may be large too. Its start would fill a whole chunk, only to be copied out again.
	if len(r.chunk) == need && need > maxChunk/2 {
		r.size = 0
	}
}

// fill reads some more, of a frame that has need bytes in all.
func (r *Reader) fill(need int) error {
	have := r.chunk[r.start:r.end]
	if r.end == len(r.chunk) {
		r.renew(need)
	}
	n, err := r.From.Read(r.chunk[r.end:])
	r.end += n
	switch {
	case n > 0:
		return nil // an error will come again
	case err == io.EOF && len(have) > 0:
		return io.ErrUnexpectedEOF
	case err == nil:
		return io.ErrNoProgress
	}
	return err
}

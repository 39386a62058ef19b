// Package dump holds the parts that the sources and targets of replication/backup share.
//
// A dump is a header frame, frames of data, and an empty frame. A frame is a length and that many bytes. The header
// is a format byte, the kind of the store, and numbers. A chain of backups is several dumps in a row.
package dump

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/eof"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	format       = 1
	formatTagged = 2 // the kind has a tag, see Tag
)

// FrameBytes is the usual size of a frame.
const FrameBytes = 64 << 10

// Header describes a dump of the changes after Since, up to and including Through.
type Header struct {
	Kind           string
	Since, Through uint64
}

func (h Header) encode() []byte {
	b := wire.AppendUvarint(wire.AppendUvarint(wire.AppendString([]byte{format}, h.Kind), h.Since), h.Through)
	if strings.Contains(h.Kind, tagMark) {
		b[0] = formatTagged
	}
	return b
}

// frameWriter writes each non-empty Write as one frame.
type frameWriter struct{ w io.Writer }

// Write writes a whole dump, whose frames come from fill.
func Write(w io.Writer, h Header, fill func(frames io.Writer) error) error {
	if _, err := (frameWriter{w}).Write(h.encode()); err != nil {
		return err
	}
	if err := fill(frameWriter{w}); err != nil {
		return err
	}
	_, err := w.Write([]byte{0})
	return err
}

func (w frameWriter) Write(frame []byte) (int, error) {
	if len(frame) == 0 {
		return 0, nil
	}
	if _, err := w.w.Write(wire.AppendUvarint(nil, uint64(len(frame)))); err != nil {
		return 0, err
	}
	return w.w.Write(frame)
}

// Check returns an error unless r begins with the header of a full dump of a kind.
func Check(r io.Reader, kind string) error {
	_, err := readHeader(buffered(r), Header{Kind: kind})
	return err
}

// Through returns the Through in the header of r. It returns 0 if r is not a dump.
func Through(r io.Reader) (uint64, error) {
	begin, err := io.ReadAll(io.LimitReader(r, FrameBytes))
	frames := wire.NewReader(begin)
	header := wire.NewReader(frames.Bytes())
	version, _, since, through := header.Byte(), header.Bytes(), header.Uvarint(), header.Uvarint()
	if dump := header.Done() == nil && since == 0 && (version == format || version == formatTagged); !dump {
		through = 0
	}
	return through, err
}

// Read passes each frame of a chain to f, which must copy the bytes that it keeps. It also passes the empty frame that ends each dump.
// The function f reads the whole frame, and rejects it by Fail. Read returns the last header.
func Read(r io.Reader, kind string, f func(h Header, frame *wire.Reader)) (h Header, err error) {
	in := buffered(r)
	var buffer []byte
	for first := true; ; first = false {
		if h, err = readHeader(in, Header{Kind: kind, Since: h.Through}); err != nil {
			return h, err
		}
		if !first && h.Since == 0 {
			return h, fmt.Errorf("%w: a second full backup in one chain", wire.ErrMalformed)
		}
		for more := true; more; {
			if buffer, err = readFrame(in, buffer[:0]); err != nil {
				return h, err
			}
			frame := wire.NewReader(buffer)
			more = frame.Len() > 0
			if f(h, &frame); frame.Done() != nil {
				return h, frame.Err()
			}
		}
		if _, err := in.Peek(1); errors.Is(err, io.EOF) {
			return h, nil
		} else if err != nil {
			return h, err
		}
	}
}

// Data returns the bytes of the frames of a chain that Read has accepted, without the headers and the first frame.
func Data(r io.Reader) io.Reader { return &dataReader{in: buffered(r), skip: 2} }

type dataReader struct {
	in            *bufio.Reader
	skip          int // frames
	frame, unread []byte
}

func (d *dataReader) Read(p []byte) (n int, err error) {
	for len(d.unread) == 0 {
		if _, err := d.in.Peek(1); err != nil {
			return 0, err
		}
		if d.frame, err = readFrame(d.in, d.frame[:0]); err != nil {
			return 0, err
		}
		switch {
		case d.skip > 0:
			d.skip--
		case len(d.frame) == 0:
			d.skip = 1 // a header follows
		default:
			d.unread = d.frame
		}
	}
	n = copy(p, d.unread)
	d.unread = d.unread[n:]
	return n, nil
}

// Wrap returns a dump with a first frame, which must not be empty, and some data. It is the reverse of [Data].
func Wrap(h Header, first []byte, data io.Reader) io.Reader {
	return &wrapper{data: data, unread: wire.AppendBytes(wire.AppendBytes(nil, h.encode()), first)}
}

type wrapper struct {
	data          io.Reader // nil after the last frame
	content       bytes.Buffer
	frame, unread []byte
}

func (w *wrapper) Read(p []byte) (n int, err error) {
	if len(w.unread) == 0 {
		if w.data == nil {
			return 0, io.EOF
		}
		w.content.Reset()
		// Only io.EOF ends the data. With io.ReadFull, the io.ErrUnexpectedEOF of a truncated archive would pass for the end.
		if _, err := w.content.ReadFrom(io.LimitReader(w.data, FrameBytes)); err != nil {
			return 0, err
		}
		if w.content.Len() == 0 {
			w.data = nil
		}
		w.frame = wire.AppendBytes(w.frame[:0], w.content.Bytes())
		w.unread = w.frame
	}
	n = copy(p, w.unread)
	w.unread = w.unread[n:]
	return n, nil
}

// buffered returns the input of readFrame. Its failures pass neither for the end of a chain nor for a cut dump.
func buffered(r io.Reader) *bufio.Reader { return bufio.NewReader(eof.NewReader(r)) }

func readHeader(in *bufio.Reader, want Header) (Header, error) {
	frame, err := readFrame(in, nil)
	if err != nil {
		return Header{}, err
	}
	r := wire.NewReader(frame)
	if _, err := r.Format(formatTagged, want.Kind, "backup"); err != nil {
		return Header{}, err
	}
	h := Header{r.String(), r.Uvarint(), r.Uvarint()}
	switch {
	case h.Kind != want.Kind:
		r.Fail("the backup is of a %.40q store, and the target is a %q store", h.Kind, want.Kind)
	case h.Since != want.Since || h.Through < h.Since:
		r.Fail("the changes from %d to %d do not follow %d", h.Since, h.Through, want.Since)
	}
	return h, r.Done()
}

// readFrame allocates in steps, so a false length costs little memory.
func readFrame(in *bufio.Reader, frame []byte) ([]byte, error) {
	left, err := binary.ReadUvarint(in)
	for err == nil && left > 0 {
		have, step := len(frame), int(min(left, 1<<20))
		frame = slices.Grow(frame, step)[:have+step]
		_, err = io.ReadFull(in, frame[have:])
		left -= uint64(step)
	}
	if eof.Reached(err) {
		err = fmt.Errorf("%w: the backup ends early", wire.ErrMalformed)
	}
	return frame, err
}

// Skip returns last plus gap, and at least last plus 1. It rejects a result that leaves too few numbers.
func Skip(last, gap uint64) (uint64, error) {
	const limit = 1<<63 - 1<<60
	if last > limit || gap > limit-last {
		return 0, fmt.Errorf("the gap %d after the number %d is %w; their sum may be %d", gap, last, coterie.ErrTooLarge, uint64(limit))
	}
	return last + max(gap, 1), nil
}

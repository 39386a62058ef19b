package rpc

import (
	"bytes"
	"compress/flate"
	"fmt"
	"io"
	"sync"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// minDeflated is the size in bytes from which a message is compressed. A smaller message fits into one packet.
const minDeflated = 1 << 10

var (
	deflaters = sync.Pool{New: func() any { w, _ := flate.NewWriter(nil, flate.BestSpeed); return w }} // the level is valid
	inflaters = sync.Pool{New: func() any { return flate.NewReader(nil) }}
)

// deflate returns the body of a kindDeflated: kind | head | size of the message | compressed message. It returns nil if that
// saves nothing. The head stays plain, or else the size of a frame would reveal parts of its token.
func deflate(k kind, head, payload []byte) []byte {
	out := bytes.NewBuffer(wire.AppendUvarint(wire.AppendBytes([]byte{k}, head), uint64(len(payload))))
	w := deflaters.Get().(*flate.Writer)
	defer deflaters.Put(w)
	w.Reset(out)
	_, _ = w.Write(payload) // a Buffer takes all
	if _ = w.Close(); out.Len() >= len(head)+len(payload) {
		return nil
	}
	return out.Bytes()
}

// nextFrame reads a frame, and expands it if the connection is compressed.
func nextFrame(reader *frame.Reader, compressed bool) (kind, []byte, error) {
	k, body, err := reader.Next()
	if k != kindDeflated || !compressed {
		return k, body, err
	}
	return inflate(body, reader.Limit-maxOverhead)
}

// inflate undoes deflate. It skips a message of more than most bytes without expanding it.
func inflate(body []byte, most int) (kind, []byte, error) {
	r := wire.NewReader(body)
	k, head, size := r.Byte(), r.Bytes(), r.Int(frame.MaxLength)
	if r.Err() != nil {
		return 0, nil, r.Err()
	}
	if size > most {
		return 0, nil, &frame.SkippedError{Kind: k, Length: size, Limit: most + maxOverhead, Start: head}
	}
	in := inflaters.Get().(io.Reader)
	defer inflaters.Put(in)
	_ = in.(flate.Resetter).Reset(bytes.NewReader(r.Rest()), nil) // it has no errors
	plain := append(make([]byte, 0, len(head)+size), head...)[:len(head)+size]
	_, err := io.ReadFull(in, plain[len(head):])
	if more, _ := in.Read(make([]byte, 1)); err != nil || more > 0 {
		return 0, nil, fmt.Errorf("%w: a compressed message does not have the %d bytes that it claims", frame.ErrBad, size)
	}
	return k, plain, nil
}

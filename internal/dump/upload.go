package dump

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

const chunkBytes = 512 << 10

// Chunk is one command of a restore through a replicated log. The last chunk has no data.
type Chunk struct {
	ID, Offset, Gap uint64 // the ID is random, and equal in all chunks of one restore
	Data            []byte
}

// Append appends the encoding that ReadChunk reads.
func (p Chunk) Append(b []byte) []byte {
	return append(wire.AppendUvarint(wire.AppendUvarint(wire.AppendUint64(b, p.ID), p.Offset), p.Gap), p.Data...)
}

// ReadChunk reads a Chunk, which takes the rest of the input.
func ReadChunk(r *wire.Reader) Chunk { return Chunk{r.Uint64(), r.Uvarint(), r.Uvarint(), r.Rest()} }

// Send proposes the content of r in chunks. It halves their size while propose returns coterie.ErrTooLarge.
func Send(r io.Reader, id, gap uint64, propose func(Chunk) error) error {
	var buffer bytes.Buffer
	p, size := Chunk{ID: id, Gap: gap}, chunkBytes
	for {
		if _, err := buffer.ReadFrom(io.LimitReader(r, int64(size-buffer.Len()))); err != nil {
			return err
		}
		p.Data = buffer.Bytes()[:min(size, buffer.Len())]
		switch err := propose(p); {
		case errors.Is(err, coterie.ErrTooLarge) && len(p.Data) > 1:
			size = len(p.Data) / 2
		case err != nil || len(p.Data) == 0:
			return err
		default:
			p.Offset += uint64(len(buffer.Next(len(p.Data))))
		}
	}
}

// Upload collects the chunks of a restore. It is replicated state. The zero value is idle, and a copy stays unchanged.
type Upload struct {
	id, size uint64
	chunks   [][]byte
}

// Idle reports whether no restore is in progress.
func (u *Upload) Idle() bool { return u.size == 0 }

// ID returns the Chunk.ID of the restore in progress.
func (u *Upload) ID() uint64 { return u.id }

// PastFirstChunk reports whether the restore in progress has more than the bytes of one chunk.
func (u *Upload) PastFirstChunk() bool { return u.size > chunkBytes }

// Add keeps a chunk. A chunk at offset 0 replaces the restore in progress. After the last chunk, Add returns the content.
func (u *Upload) Add(p Chunk, limit uint64) (whole io.Reader, err error) {
	if p.Offset == 0 {
		*u = Upload{id: p.ID}
	}
	if p.ID != u.id || p.Offset != u.size {
		return nil, errors.New("a write or another restore has interrupted the restore")
	}
	if u.size += uint64(len(p.Data)); u.size > limit {
		*u = Upload{}
		return nil, fmt.Errorf("the backup is over the limit of %d bytes", limit)
	}
	if len(p.Data) > 0 {
		u.chunks = append(u.chunks, p.Data)
		return nil, nil
	}
	whole, *u = join(u.chunks), Upload{}
	return whole, nil
}

// Content returns the chunks so far, like the last call of Add.
func (u *Upload) Content() io.Reader { return join(u.chunks) }

// join reads slices one after another, and releases each slice that was read.
func join(chunks [][]byte) io.Reader {
	readers := make([]io.Reader, len(chunks))
	for i, chunk := range chunks {
		readers[i] = bytes.NewReader(chunk)
	}
	return io.MultiReader(readers...)
}

// Encoding returns the bytes that ReadUpload reads, and their number. It copies no chunk, and releases each chunk that
// was read. Later changes of the Upload do not show.
func (u *Upload) Encoding() (r io.Reader, size int) {
	head := wire.AppendUvarint(wire.AppendUint64(nil, u.id), u.size)
	return join(append([][]byte{head}, u.chunks...)), len(head) + int(u.size)
}

// ReadUpload reads an Upload. It keeps chunks, so that the end of the restore can release them one by one.
func ReadUpload(r *wire.Stream) Upload {
	u := Upload{id: r.Uint64(), size: r.Uvarint()}
	for left := u.size; left > 0 && r.Err() == nil; left -= min(left, chunkBytes) {
		u.chunks = append(u.chunks, r.Fixed(int(min(left, chunkBytes))))
	}
	return u
}

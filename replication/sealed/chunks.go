package sealed

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/internal/eof"
)

// A snapshot is a header and chunks, each with its tag. The nonce of a chunk is its index. Only the last chunk is shorter than
// chunkSize, and it may be empty. So a cut between two chunks shows.
const (
	chunkSize  = 64 << 10
	storedSize = chunkSize + tagSize
)

var chunks = sync.Pool{New: func() any { return new([storedSize]byte) }}

// nonce is a buffer.
type nonce [nonceSize]byte

func (n *nonce) of(index int64) []byte { return binary.BigEndian.AppendUint64(n[:4], uint64(index)) }

type writer struct {
	store *Snapshots
	file  io.WriteCloser
	seal  seal
	nonce nonce
	buf   []byte // the plain bytes of the next chunk; nil after Close
	index int64
	err   error

	aborter  disk.Aborter // discards file; may be nil
	replaces bool         // Reseal writes; a failed file is never closed, because Close could replace the intact snapshot
}

func (w *writer) Write(b []byte) (written int, _ error) {
	if w.buf == nil {
		return 0, fmt.Errorf("sealed: snapshot: %w", coterie.ErrClosed)
	}
	for written < len(b) && w.err == nil {
		part := b[written:min(len(b), written+chunkSize-len(w.buf))]
		if written += len(part); len(part) == chunkSize {
			w.flush(part) // without a copy
		} else if w.buf = append(w.buf, part...); len(w.buf) == chunkSize {
			w.flush(w.buf)
		}
	}
	return written, w.err
}

func (w *writer) flush(plain []byte) {
	w.store.cfg.Keys.sealed.Add(uint64(len(plain)))
	_, w.err = w.file.Write(w.seal.Seal(w.buf[:0], w.nonce.of(w.index), plain, nil))
	w.buf, w.index = w.buf[:0], w.index+1
}

func (w *writer) Close() error {
	w.store.resealing.RLock()
	defer w.store.resealing.RUnlock()
	return w.finish()
}

func (w *writer) finish() error {
	if w.buf == nil {
		return w.err
	}
	if w.err == nil {
		w.flush(w.buf)
	}
	if w.err == nil {
		w.err = w.file.Close()
	} else {
		w.discard()
	}
	chunks.Put((*[storedSize]byte)(w.buf[:storedSize]))
	w.buf = nil
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	delete(w.store.writing, w)
	return w.err
}

// discard ends the file of a failed writer.
func (w *writer) discard() {
	switch {
	case w.replaces:
		if file, ok := coterie.As[disk.Aborter](w.file); ok {
			file.Abort()
		}
	case w.aborter != nil:
		w.aborter.Abort()
	default:
		_ = w.file.Close() // w.err is the cause
	}
}

type (
	abortable struct{ *writer }
	seekable  struct{ *reader }
)

func (w abortable) Abort() {
	if w.buf != nil {
		w.err = errors.New("sealed: the snapshot was given up")
		_ = w.finish() // it returns that error
	}
}

type reader struct {
	keys   *Keys
	file   io.ReadCloser
	what   string
	seal   seal
	nonce  nonce
	buf    []byte
	plain  []byte // the unread part of the newest chunk
	offset int64  // the position of plain in the snapshot
	err    error  // comes after plain
}

func (r *reader) Read(b []byte) (int, error) {
	if len(r.plain) == 0 && r.err == nil {
		r.load(r.offset / chunkSize)
	}
	if len(r.plain) == 0 {
		return 0, r.err
	}
	n := copy(b, r.plain)
	r.plain, r.offset = r.plain[n:], r.offset+int64(n)
	return n, nil
}

// load reads the chunk at the position of the file.
func (r *reader) load(index int64) {
	r.buf, r.plain, r.err = slices.Grow(r.buf[:0], storedSize), nil, nil
	for n := 0; len(r.buf) < storedSize && r.err == nil; r.buf = r.buf[:len(r.buf)+n] { // ReadFull would take a broken download for the end
		n, r.err = r.file.Read(r.buf[len(r.buf):storedSize])
	}
	if r.err != nil && !errors.Is(r.err, io.EOF) {
		return
	}
	plain, err := r.seal.Open(r.buf[:0], r.nonce.of(index), r.buf, nil)
	switch {
	case err == nil && len(plain) < chunkSize: // an authentic last chunk proves the end
		r.plain, r.err = plain, io.EOF
	case r.err != nil && !eof.Is(r.err): // a failed read says nothing about the stored chunk
		r.err = eof.Mask(r.err)
	case err != nil:
		r.err = r.keys.fail(fmt.Sprint(r.what, " at ", index*chunkSize), r.seal.key, ErrDamaged)
	default:
		r.plain, r.err = plain, nil
	}
	r.keys.opened.Add(uint64(len(r.plain)))
}

func (r *reader) Close() error { return r.file.Close() }

// DropCache makes the next reads come from the disk, if the reader below can.
func (r *reader) DropCache() { disk.DropCache(r.file) }

// Seek reads one chunk. For io.SeekEnd it first reads the last chunk, which proves the size.
func (r seekable) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += r.offset
	case io.SeekEnd:
		size, err := r.move(1 << 62)
		if offset += size; err != nil {
			return 0, err
		}
	}
	if offset < 0 || whence < io.SeekStart || whence > io.SeekEnd {
		_, _ = r.move(r.offset) // the next Read has the error
		return 0, fmt.Errorf("sealed: %s: seek to %d: %w", r.what, offset, fs.ErrInvalid)
	}
	_, err := r.move(offset)
	r.offset = offset
	return offset, err
}

// move loads the chunk of an offset, or the last chunk. It returns the end of that chunk.
func (r seekable) move(offset int64) (end int64, _ error) {
	file := r.file.(io.Seeker)
	size, err := file.Seek(0, io.SeekEnd)
	index := min(offset/chunkSize, (size-headerSize)/storedSize)
	if err == nil {
		_, err = file.Seek(headerSize+index*storedSize, io.SeekStart)
	}
	if r.plain, r.err = nil, eof.Mask(err); err == nil {
		r.load(index)
	}
	end = index*chunkSize + int64(len(r.plain))
	if r.plain = r.plain[min(offset, end)-index*chunkSize:]; errors.Is(r.err, io.EOF) {
		return end, nil
	}
	return end, r.err
}

package backup

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/internal/eof"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/sealed"
)

// Causes of a [FileError], beside fs.ErrNotExist, *coterie.FormatError and errors of the storage.
var (
	// ErrCorrupt means that a file is damaged or cut. Use another copy of the file, or an earlier backup.
	// A failed read does not give ErrCorrupt, but the error of the storage.
	ErrCorrupt = errors.New("corrupt")
	// ErrForeign means that a file is intact, but belongs to another group, backup or kind of store.
	ErrForeign = errors.New("belongs to another group or backup")
)

// FileError reports a file that cannot be used.
type FileError struct {
	File   string // its name in the Set
	Offset int64  // the start of the first bad block, in bytes; a block has at most 64 KiB of data
	Err    error
}

// Error names the file, the offset and the cause.
func (e *FileError) Error() string {
	return fmt.Sprintf("backup: file %s, offset %d: %v", e.File, e.Offset, e.Err)
}

// Unwrap returns the cause.
func (e *FileError) Unwrap() error { return e.Err }

// A file is the format byte and blocks. A block is: length (4 bytes) | checksum (8 bytes) | data. Each checksum covers
// all data so far, so blocks cannot change places. The first block is the file's label, and the last block is empty.
const (
	format     = 1
	blockHead  = 12
	blockBytes = 64 << 10
)

type blockWriter struct {
	ctx   context.Context
	file  io.Writer
	sum   *xxhash.Digest
	size  int64
	tally *tally
}

// Write writes data as one block or more.
func (w *blockWriter) Write(data []byte) (n int, err error) {
	for err == nil && n < len(data) {
		block := data[n:min(len(data), n+blockBytes)]
		if err = w.block(block); err == nil {
			n += len(block)
		}
	}
	return n, err
}

func (w *blockWriter) block(data []byte) error {
	var head []byte
	if w.size == 0 {
		head = []byte{format}
	}
	_, _ = w.sum.Write(data)
	head = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(head, uint32(len(data))), w.sum.Sum64())
	w.size += int64(len(head) + len(data))
	if _, err := w.file.Write(head); err != nil {
		return err
	}
	_, err := w.file.Write(data)
	w.tally.add(len(head) + len(data))
	return errors.Join(err, w.ctx.Err())
}

// writeFile makes a durable file. After an error it has left no file.
func (s *Set) writeFile(ctx context.Context, name, label string, t *tally, fill func(io.Writer) error) (size int64, err error) {
	file, err := s.files.Create(name)
	if err != nil {
		return 0, err
	}
	w := &blockWriter{ctx: ctx, file: file, sum: xxhash.New(), tally: t}
	buffer := bufio.NewWriterSize(w, blockBytes)
	if err = w.block([]byte(label)); err == nil {
		err = fill(buffer)
	}
	if err == nil {
		err = errors.Join(buffer.Flush(), w.block(nil))
	}
	if aborter := disk.AborterOf(file); aborter != nil && err != nil {
		aborter.Abort()
	} else if err = errors.Join(err, file.Close()); err != nil && !errors.Is(err, fs.ErrExist) {
		err = errors.Join(err, s.files.Remove(name))
	}
	return w.size, err
}

// fileReader reads the checked data of a file. The file is open from the first Read until an error, the end, or close.
type fileReader struct {
	ctx         context.Context
	files       coterie.Snapshots
	name, label string
	tally       *tally

	file           io.ReadCloser
	content        *eof.Reader // reads file
	sum            *xxhash.Digest
	offset         int64
	buffer, unread []byte
	err            error
}

func (r *fileReader) Read(p []byte) (int, error) {
	if len(r.unread) == 0 && r.err == nil {
		if r.err = r.advance(); r.err != nil {
			r.close()
		}
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, r.err
}

func (r *fileReader) advance() (err error) {
	if err = r.ctx.Err(); err != nil {
		return err
	}
	if r.file == nil {
		err = r.open()
	}
	if err == nil {
		r.unread, err = r.block()
	}
	if err == nil && len(r.unread) == 0 {
		// The last checksum has proved the data complete, so a wrapped io.EOF hides nothing here.
		if _, err = io.ReadFull(r.file, r.buffer[:1]); errors.Is(err, io.EOF) {
			return io.EOF
		} else if err == nil {
			err = fmt.Errorf("%w: bytes follow the last block", ErrCorrupt)
		}
	}
	if errors.Is(err, sealed.ErrDamaged) {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if err != nil {
		return &FileError{r.name, r.offset, err}
	}
	return nil
}

// fill reads the next bytes into the buffer. A failed read must not pass for a cut file, because Prune removes a corrupt backup.
func (r *fileReader) fill(size int) error {
	_, err := io.ReadFull(r.content, r.buffer[:size])
	if eof.Reached(err) {
		return fmt.Errorf("%w: the file ends early", ErrCorrupt)
	} else if err != nil {
		return r.content.Err()
	}
	return nil
}

func (r *fileReader) open() error {
	file, err := r.files.Open(r.name)
	if err != nil {
		return err
	}
	r.file, r.content = file, eof.NewReader(file)
	r.sum, r.buffer = xxhash.New(), make([]byte, blockBytes)
	if err := r.fill(1); err != nil {
		return err
	}
	head := wire.NewReader(r.buffer[:1])
	if f, err := head.Format(format, "backup file"); err != nil {
		return err
	} else if f == 0 {
		return fmt.Errorf("%w: format 0", ErrCorrupt)
	}
	r.offset = 1
	r.tally.add(1)
	label, err := r.block()
	if err == nil && string(label) != r.label {
		r.offset, err = 1, fmt.Errorf("%w: its label is %.200q instead of %q", ErrForeign, label, r.label)
	}
	return err
}

func (r *fileReader) block() ([]byte, error) {
	if err := r.fill(blockHead); err != nil {
		return nil, err
	}
	size, sum := binary.BigEndian.Uint32(r.buffer), binary.BigEndian.Uint64(r.buffer[4:])
	if size > blockBytes {
		return nil, fmt.Errorf("%w: a block of %d bytes", ErrCorrupt, size)
	}
	if err := r.fill(int(size)); err != nil {
		return nil, err
	}
	if _, _ = r.sum.Write(r.buffer[:size]); r.sum.Sum64() != sum {
		return nil, fmt.Errorf("%w: wrong checksum", ErrCorrupt)
	}
	r.offset += blockHead + int64(size)
	r.tally.add(blockHead + int(size))
	return r.buffer[:size], nil
}

func (r *fileReader) close() {
	if r.file != nil {
		_ = r.file.Close() // it was only read
	}
	r.file, r.content, r.buffer = nil, nil, nil
}

package snap

import (
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/eof"
)

// ChunkIO reads and writes the chunks of snapshots that are sent between nodes. Only one goroutine may use it.
type ChunkIO struct {
	directory Directory
	readers   []*reader         // those last used, oldest first
	writer    *writer           // the snapshot in progress; nil if there is none
	checks    map[string]*check // by name
}

// NewChunkIO returns a ChunkIO for a directory.
func NewChunkIO(f Directory) *ChunkIO { return &ChunkIO{directory: f, checks: map[string]*check{}} }

// reader is an open snapshot and the offset of its next byte. A peer asks for the chunks in order.
type reader struct {
	name    string
	offset  int64
	file    io.Closer
	content *eof.Reader // reads file
}

const maxReaders = 8 // this many peers can get a snapshot without a new open for each chunk

type writer struct {
	snapshot File
	written  int64
	hash     *xxhash.Digest
	file     io.WriteCloser
}

func (c *ChunkIO) wrong(name string, offset int64, err error) error {
	return fmt.Errorf("%s: snapshot %s at %d: %w", c.directory.Package, name, offset, err)
}

// check sums a snapshot while it is read. Each chunk at offset 0 begins a new sum, because a file can decay between transfers.
type check struct {
	snapshot File
	summed   int64 // bytes from the beginning
	hash     *xxhash.Digest
}

// Expect makes Read compare a snapshot with its size and checksum, until Remove.
func (c *ChunkIO) Expect(s File) { c.checks[s.Name] = &check{snapshot: s, hash: xxhash.New()} }

// Read returns limit bytes at an offset. It returns fewer only at the end. If an expected snapshot is damaged, Read returns
// an error, at the latest for the last chunk.
func (c *ChunkIO) Read(name string, offset int64, limit int) ([]byte, error) {
	data, err := c.read(name, offset, limit)
	k := c.checks[name]
	if err != nil || k == nil {
		return data, err
	}
	if int64(len(data)) != min(int64(limit), max(k.snapshot.Size-offset, 0)) {
		err = fmt.Errorf("%w: the file does not have the %d bytes that the journal says", c.directory.Corrupt, k.snapshot.Size)
	} else {
		err = c.sum(k, offset, data)
	}
	if err != nil {
		return nil, c.wrong(name, offset, err)
	}
	return data, nil
}

// sum adds a chunk to the checksum, and compares the checksum at the last chunk.
func (c *ChunkIO) sum(k *check, offset int64, data []byte) error {
	end := offset + int64(len(data))
	if offset == 0 {
		k.summed = 0
		k.hash.Reset()
	}
	if offset <= k.summed && k.summed < end {
		_, _ = k.hash.Write(data[k.summed-offset:]) // never fails
		k.summed = end
	}
	if end != k.snapshot.Size {
		return nil
	}
	if k.summed < end { // this transfer began in the middle, or another one has begun since
		r, err := c.reader(k.snapshot.Name, k.summed)
		if err != nil {
			return err
		}
		n, err := io.CopyN(k.hash, r.content, end-k.summed)
		k.summed += n
		_ = r.file.Close() // read only: nothing is lost
		if err != nil {
			return err
		}
	}
	if sum := k.hash.Sum64(); sum != k.snapshot.Checksum {
		return fmt.Errorf("%w: checksum %016x, the journal says %016x", c.directory.Corrupt, sum, k.snapshot.Checksum)
	}
	return nil
}

func (c *ChunkIO) read(name string, offset int64, limit int) ([]byte, error) {
	if offset < 0 || limit < 0 {
		return nil, c.wrong(name, offset, fmt.Errorf("%d bytes", limit))
	}
	r, err := c.reader(name, offset)
	if err != nil {
		return nil, c.wrong(name, offset, err)
	}
	data := make([]byte, limit)
	n, err := io.ReadFull(r.content, data)
	r.offset += int64(n)
	if err != nil {
		_ = r.file.Close() // read only: nothing is lost
		if !eof.Reached(err) {
			return nil, c.wrong(name, offset, err)
		}
		return data[:n:n], nil
	}
	c.readers = append(c.readers, r)
	return data, nil
}

// reader removes and returns an open reader with that name and offset, or opens a new one.
func (c *ChunkIO) reader(name string, offset int64) (*reader, error) {
	for i, r := range c.readers {
		if r.name == name && r.offset == offset {
			c.readers = append(c.readers[:i], c.readers[i+1:]...)
			return r, nil
		}
	}
	if len(c.readers) == maxReaders {
		_ = c.readers[0].file.Close() // read only: nothing is lost
		c.readers = append(c.readers[:0], c.readers[1:]...)
	}
	file, err := c.directory.Files.Open(name)
	if err != nil {
		return nil, err
	}
	content := eof.NewReader(file)
	if s, ok := file.(io.Seeker); ok {
		_, err = s.Seek(offset, io.SeekStart)
	} else if _, err = io.CopyN(io.Discard, content, offset); eof.Reached(err) {
		err = nil // a chunk beyond the end is empty
	}
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	return &reader{name: name, offset: offset, file: file, content: content}, nil
}

// Write appends a chunk to the snapshot in progress. The chunk at offset 0 starts the snapshot again. When the last
// chunk is written and the checksum is right, the snapshot becomes durable. After an error the whole snapshot is
// deleted.
func (c *ChunkIO) Write(s File, offset int64, data []byte) error {
	if err := c.append(s, offset, data); err != nil {
		c.abort()
		return c.wrong(s.Name, offset, err)
	}
	return nil
}

func (c *ChunkIO) append(s File, offset int64, data []byte) error {
	if offset == 0 {
		c.abort()
		file, err := c.directory.Files.Create(s.Name)
		if err != nil {
			return err
		}
		c.writer = &writer{snapshot: s, hash: xxhash.New(), file: file}
	}
	w := c.writer
	switch {
	case w == nil || w.snapshot != s:
		return errors.New("not the snapshot in progress")
	case w.written != offset:
		return fmt.Errorf("%d bytes were written before", w.written)
	case int64(len(data)) > s.Size-w.written:
		return fmt.Errorf("%d bytes more than its size %d", w.written+int64(len(data))-s.Size, s.Size)
	}
	if _, err := w.file.Write(data); err != nil {
		return err
	}
	_, _ = w.hash.Write(data) // never fails
	w.written += int64(len(data))
	if w.written < s.Size {
		return nil
	}
	if sum := w.hash.Sum64(); sum != s.Checksum {
		return fmt.Errorf("%w: checksum %016x, the sender says %016x", c.directory.Corrupt, sum, s.Checksum)
	}
	c.writer = nil
	return w.file.Close()
}

func (c *ChunkIO) abort() {
	if c.writer != nil {
		c.directory.abort(c.writer.snapshot.Name, c.writer.file)
		c.writer = nil
	}
}

// Discard deletes the snapshot of that name, whether it is complete or still in progress.
func (c *ChunkIO) Discard(name string) error {
	if c.writer != nil && c.writer.snapshot.Name == name {
		c.abort()
	}
	return c.Remove(name)
}

// Remove deletes a snapshot that no record names any more.
func (c *ChunkIO) Remove(name string) error {
	kept := c.readers[:0]
	for _, r := range c.readers {
		if r.name == name {
			_ = r.file.Close() // read only: nothing is lost
			continue
		}
		kept = append(kept, r)
	}
	clear(c.readers[len(kept):])
	c.readers = kept
	delete(c.checks, name)
	return c.directory.Files.Remove(name)
}

// Close closes all open files and discards the snapshot in progress.
func (c *ChunkIO) Close() {
	c.abort()
	for _, r := range c.readers {
		_ = r.file.Close() // read only: nothing is lost
	}
	c.readers = nil
}

package wal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// Verify reads the files of an open log again, and returns a [*CorruptionError] if a segment is damaged or missing. The next Open
// would then fail, so save the state while the process still has it. Verify repairs nothing.
//
// It reads at most 32 MiB a second, and on Linux from the disk instead of the page cache. Appends go on meanwhile. The removal of
// segments waits for the check of one segment. It can also return the error of ctx or of a read, coterie.ErrClosed or [ErrPoisoned].
func (l *Log) Verify(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	pace := disk.NewPace(ctx)
	for _, seg := range slices.Clone(l.segments) {
		if err := l.usable(); err != nil {
			return err
		}
		if seg.number < l.segments[0].number {
			continue // it was removed meanwhile
		}
		end := seg.end
		if err := l.whileReading(func() error { return l.verifySegment(seg, end, pace) }); err != nil {
			return err
		}
	}
	return nil
}

// Verify is [Log.Verify]. Damage to any stream keeps the whole log from opening, so one call is enough for all its streams.
func (s *Stream) Verify(ctx context.Context) error { return s.log.Verify(ctx) }

// verifySegment checks the header and the records up to an offset, without mu.
func (l *Log) verifySegment(seg *segment, end int64, pace *disk.Pace) error {
	f, err := l.fs.OpenRead(seg.path)
	if errors.Is(err, fs.ErrNotExist) {
		return &CorruptionError{Segment: seg.path, Reason: "the segment is missing"}
	}
	if err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	defer func() { _ = f.Close() }() // read only: nothing is lost
	f.DropCache()
	b := make([]byte, headerSize)
	if err := readFull(f, b, 0); err != nil {
		return corrupt(seg.path, err)
	}
	if h, err := decodeHeader(b); err != nil || h != seg.header {
		return &CorruptionError{Segment: seg.path, Reason: "the header has changed"}
	}
	r := newReader(pacedFile{f, l, pace}, seg.salt, end, false)
	for err == nil {
		_, err = r.next()
	}
	switch {
	case !errors.Is(err, io.EOF):
		return corrupt(seg.path, err)
	case r.off != end:
		return &CorruptionError{seg.path, r.off, fmt.Sprintf("zeros where records up to %d were written", end)}
	}
	return l.verifySize(seg, f)
}

// verifySize rejects a head that was cut behind its records, as Open does. An older segment is cut on purpose; see roll.
func (l *Log) verifySize(seg *segment, f vfs.File) error {
	size, err := f.Size()
	if err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if seg == l.segments[len(l.segments)-1] && size < seg.size {
		return cutError(seg, size)
	}
	return nil
}

// pacedFile is a segment under verification. Its reads fail once the log is closed, because Close waits for the reader.
type pacedFile struct {
	vfs.File
	log  *Log
	pace *disk.Pace
}

func (f pacedFile) ReadAt(b []byte, offset int64) (n int, err error) {
	for part := range slices.Chunk(b, windowSize) { // one record can have a gigabyte
		if err := f.pause(len(part)); err != nil {
			return n, err
		}
		read, err := f.File.ReadAt(part, offset+int64(n))
		n += read
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

func (f pacedFile) pause(bytes int) error {
	if err := f.pace.Wait(bytes); err != nil {
		return err
	}
	f.log.mu.Lock()
	defer f.log.mu.Unlock()
	return f.log.usable()
}

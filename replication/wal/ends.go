package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"sync"

	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// The segments prove that they follow each other, but not that the first and the last of them are the ends of the log. A small
// file states these ends. It shares no block with the records that it protects.
//
// The file has the name of an unfinished segment 0; that name is part of the format. A stored log may lack the file.
//
// The file is one sector, little endian, and is overwritten in place. That is atomic, and needs no space on a full disk.
//
//	format uint8
//	magic  7 bytes
//	first, last, offset  uint64
//	zeros
//	crc    uint32  CRC32C of all before
const (
	endsName   = "0000000000000000" + segmentSufx + tmpSufx
	endsSize   = 512
	endsFormat = 1
	endsMagic  = "cotend\n"
)

// ends is the least that a log holds. It stays true while the log grows. The zero value demands nothing.
type ends struct {
	first  uint64 // the oldest segment that a stream needs
	last   uint64 // a segment whose name is durable
	offset int64  // the records of the segment last are durable up to here
}

func (e ends) encode() []byte {
	b := make([]byte, endsSize)
	b[0] = endsFormat
	copy(b[1:], endsMagic)
	le := binary.LittleEndian
	le.PutUint64(b[8:], e.first)
	le.PutUint64(b[16:], e.last)
	le.PutUint64(b[24:], uint64(e.offset))
	le.PutUint32(b[endsSize-4:], crc32.Checksum(b[:endsSize-4], castagnoli))
	return b
}

// decodeEnds reports false for a damaged file, and for the file of a later format.
func decodeEnds(b []byte) (e ends, ok bool) {
	if len(b) != endsSize {
		return ends{}, false
	}
	le := binary.LittleEndian
	e = ends{first: le.Uint64(b[8:]), last: le.Uint64(b[16:]), offset: int64(le.Uint64(b[24:]))}
	if string(b) != string(e.encode()) {
		return ends{}, false
	}
	return e, true
}

// readEnds returns the zero value if the file is missing or damaged. A crash can leave a new file incomplete, and no record
// depends on the file.
func (l *Log) readEnds() ends {
	b := make([]byte, endsSize)
	f, err := l.fs.OpenRead(l.endsPath())
	if err == nil {
		err = errors.Join(readFull(f, b, 0), f.Close())
	}
	e, ok := decodeEnds(b)
	if !ok && !errors.Is(err, fs.ErrNotExist) {
		l.cfg.Log.Warn("wal: the ends of the log are not checked, because their file is unreadable", "file", l.endsPath(), "err", err)
	}
	return e
}

func (l *Log) endsPath() string { return filepath.Join(l.cfg.Dir, endsName) }

// checkSegments returns an error if the oldest or the newest segment is gone. The segments have no gap.
func (l *Log) checkSegments(e ends, segments []*segment) error {
	switch {
	case e == ends{}:
		return nil
	case len(segments) == 0, segments[0].number > e.first:
		return &CorruptionError{Segment: l.path(e.first), Reason: "the oldest segment is missing, and its records were not released by Keep"}
	case segments[len(segments)-1].number < e.last:
		return &CorruptionError{Segment: l.path(e.last), Reason: "the newest segment is missing"}
	}
	return nil
}

// endsFile keeps the file of the ends true. It is safe for concurrent use.
type endsFile struct {
	mu    sync.Mutex
	want  ends
	saved bool // the disk has want
}

// saveFirst must precede the removal of the segments before first.
func (l *Log) saveFirst(first uint64) error {
	return l.saveEnds(func(e *ends) { e.first = first })
}

// saveLast notes that the head is durable up to its end. Only the leader calls it.
func (l *Log) saveLast() error {
	return l.saveEnds(func(e *ends) {
		e.last = l.head.seg.number
		e.offset = l.head.off
	})
}

// saveBothEnds is for Open and Close, when the head is durable and nobody else uses the log.
func (l *Log) saveBothEnds() error {
	return l.saveEnds(func(e *ends) { *e = ends{l.firstNeeded(), l.head.seg.number, l.head.off} })
}

// saveEnds returns nil if the disk has the changed ends, or no ends at all.
//
// A full disk may have no block for the file. The log must still open and remove segments, so it goes on without the file.
func (l *Log) saveEnds(change func(*ends)) error {
	f := &l.ends
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.want
	change(&f.want)
	if f.saved && f.want == before {
		return nil
	}
	err := writeEnds(l.fs, l.endsPath(), f.want)
	f.saved = err == nil
	if f.saved || errors.Is(err, errMoved) {
		return err
	}
	// A file with older ends would demand the segments that are removed next.
	if removal := l.fs.Remove(l.endsPath()); removal != nil && !errors.Is(removal, fs.ErrNotExist) {
		return errors.Join(err, removal)
	}
	if removal := l.fs.SyncDir(l.cfg.Dir); removal != nil {
		return errors.Join(err, removal)
	}
	l.cfg.Log.Warn("wal: the ends of the log are not stored, so the next Open may not check them; check the disk", "err", err)
	return nil
}

func writeEnds(fsys vfs.FS, path string, e ends) error {
	f, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := writeNew(fsys, path, e.encode(), endsSize); err != nil {
			return err
		}
		return fsys.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(e.encode(), 0); err != nil {
		return errors.Join(err, f.Close())
	}
	return errors.Join(f.Sync(), f.Close())
}

// firstNeeded returns the number of the oldest segment that a stream needs, or else of the head. Hold mu while others use the log.
func (l *Log) firstNeeded() uint64 {
	for _, seg := range l.segments {
		if seg.refs > 0 {
			return seg.number
		}
	}
	return l.segments[len(l.segments)-1].number
}

// checkLast returns an error if the records of the head end before their stored end. Without the check, a zeroed last block
// would pass for a torn tail, because the mark of Close stands in that block too.
func checkLast(e ends, head *segment) error {
	if head.number != e.last || head.end >= e.offset {
		return nil
	}
	return &CorruptionError{head.path, head.end, fmt.Sprintf("the records end here, but they were durable up to %d", e.offset)}
}

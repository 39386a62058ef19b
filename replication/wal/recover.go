package wal

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coterie-go/coterie/replication/internal/vfs"
)

const lockName = "LOCK"

// Open opens the log in Config.Dir, or starts one. It reads all of it and checks every byte that was acknowledged. A
// torn tail is cut, and Recovery reports it. All records that it found are durable when it returns, even if the process
// before failed to sync them.
//
// A new log is private: its files have the mode 0600, and new directories 0700. An existing log gives new files the mode of its
// newest segment. The umask applies too. On Windows, files inherit the permissions of their directory.
//
// It returns [ErrLocked], an [*OwnerError] for the log of another node, or a [*CorruptionError] for damage. It returns
// a *coterie.FormatError for a log that a newer version wrote, or an error of the file system. No error changes the
// content of the log.
func Open(cfg Config) (*Log, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	if err := cfg.fs.MkdirAll(cfg.Dir); err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	lock, err := cfg.fs.Lock(filepath.Join(cfg.Dir, lockName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("%w: %s", ErrLocked, cfg.Dir)
	}
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	l := &Log{cfg: cfg, fs: &placedFS{FS: cfg.fs}, lock: lock, pending: newBatch(1), spare: newBatch(0), streams: map[string]*stream{}}
	l.idle.L, l.turn[0].L, l.turn[1].L = &l.mu, &l.mu, &l.mu
	if err := l.recover(); err != nil {
		if l.head.f != nil {
			err = errors.Join(err, l.head.f.Close())
		}
		return nil, errors.Join(err, lock.Close())
	}
	l.root = l.Stream("")
	return l, nil
}

// recover reads the directory and makes the head ready. Nobody else knows the log yet, so no lock is needed.
func (l *Log) recover() error {
	if err := l.fs.setLock(filepath.Join(l.cfg.Dir, lockName)); err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	if err := l.sweep(); err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	end, err := l.scan()
	if err != nil {
		return err
	}
	l.recovered.Segments = len(l.segments)
	if len(l.segments) == 0 {
		err = l.create()
	} else {
		err = l.mend(end)
	}
	if err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.streams {
		s.savedLow = s.low
		s.release()
	}
	if err := l.saveBothEnds(); err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	return l.removeUnneeded()
}

// create makes the first segment of a new log.
func (l *Log) create() error {
	h, err := l.newHead(header{number: 1, size: min(firstSegmentSize, l.cfg.SegmentSize)})
	if err == nil {
		l.install(h)
	}
	return err
}

// sweep removes unfinished segments.
func (l *Log) sweep() error {
	names, err := l.fs.List(l.cfg.Dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if _, ok := segmentNumber(strings.TrimSuffix(name, tmpSufx)); ok && strings.HasSuffix(name, tmpSufx) && name != endsName {
			if err := l.fs.Remove(filepath.Join(l.cfg.Dir, name)); err != nil {
				return err
			}
		}
	}
	// The names seen may be in memory only, if the process before died between a rename and its sync.
	return l.fs.SyncDir(l.cfg.Dir)
}

// ending describes the end of the last segment.
type ending struct {
	settled int64 // offset of the last batch
	torn    int64 // bytes from the end of the records to the last byte that is not zero
}

// scan reads and checks all segments, and writes nothing. After an error the streams have the records before the fault.
func (l *Log) scan() (ending, error) {
	segments, err := l.listSegments()
	if err != nil {
		return ending{}, err
	}
	stored := l.readEnds()
	if err := l.checkSegments(stored, segments); err != nil || len(segments) == 0 {
		return ending{}, err
	}
	for i, seg := range segments[:len(segments)-1] {
		if err := l.scanFull(seg, segments[i+1]); err != nil {
			return ending{}, err
		}
	}
	head := segments[len(segments)-1]
	end, err := l.scanHead(head)
	if err == nil {
		err = checkLast(stored, head)
	}
	if err != nil {
		return ending{}, err
	}
	l.ends.want.first = l.firstNeeded() // for the segment that mend may start
	return end, nil
}

// listSegments reads all headers and checks that they belong together.
func (l *Log) listSegments() ([]*segment, error) {
	names, err := l.fs.List(l.cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	var numbers []uint64
	for _, name := range names {
		if number, ok := segmentNumber(name); ok {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	segments := make([]*segment, len(numbers))
	for i := len(numbers) - 1; i >= 0; i-- { // newest first, so that another node's log is told before any damage to it
		if segments[i], err = l.readHeader(numbers[i]); err != nil {
			return nil, err
		}
	}
	for i := 1; i < len(segments); i++ {
		prev, seg := segments[i-1], segments[i]
		switch {
		case seg.number != prev.number+1:
			return nil, &CorruptionError{Segment: l.path(prev.number + 1), Reason: "the segment is missing"}
		case seg.prevSalt != prev.salt || seg.prevEnd < headerSize || seg.prevEnd > prev.size:
			return nil, &CorruptionError{Segment: seg.path, Reason: "the segment does not follow the one before"}
		}
	}
	return segments, nil
}

func (l *Log) readHeader(number uint64) (*segment, error) {
	path := l.path(number)
	f, err := l.fs.Open(path)
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	b := make([]byte, headerSize)
	err = readFull(f, b, 0)
	if err := errors.Join(corrupt(path, err), f.Close()); err != nil {
		return nil, err
	}
	h, err := decodeHeader(b)
	if err != nil {
		return nil, headerError(path, err)
	}
	if h.number != number {
		return nil, &CorruptionError{Segment: path, Reason: fmt.Sprintf("the header is of segment %d", h.number)}
	}
	if l.anyOwner {
		l.cfg.Owner, l.anyOwner = h.owner, false
	}
	if h.owner != l.cfg.Owner {
		return nil, &OwnerError{Dir: l.cfg.Dir, Owner: h.owner, Want: l.cfg.Owner}
	}
	return &segment{header: h, path: path}, nil
}

// scanFull reads a segment that has a next one, which tells where it ends.
func (l *Log) scanFull(seg, next *segment) error {
	seg.end = next.prevEnd
	f, err := l.fs.Open(seg.path)
	if err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	s := scanner{log: l, seg: seg, r: newReader(f, seg.salt, seg.end, false)}
	err = s.run()
	if err == nil && s.r.off != seg.end {
		err = &recordError{s.r.off, fmt.Sprintf("zeros where records up to %d were durable", seg.end)}
	}
	l.segments = append(l.segments, seg)
	return errors.Join(corrupt(seg.path, err), f.Close())
}

// scanHead reads the last segment and makes it the head. Its records end at zeros, or where the last batch was torn.
func (l *Log) scanHead(seg *segment) (ending, error) {
	f, err := l.fs.Open(seg.path)
	if err != nil {
		return ending{}, fmt.Errorf("wal: %w", err)
	}
	l.head.f = f
	size, err := f.Size()
	if err != nil {
		return ending{}, fmt.Errorf("wal: %w", err)
	}
	s := scanner{log: l, seg: seg, r: newReader(f, seg.salt, min(size, seg.size), false)}
	err = s.run()
	seg.end = s.r.off
	if size < seg.size {
		return ending{}, cutError(seg, size)
	}
	var bad *recordError
	if err != nil && (!errors.As(err, &bad) || s.invalid) {
		return ending{}, corrupt(seg.path, err)
	}
	written, mark, err := remains(f, seg.salt, seg.end, seg.size)
	if err != nil {
		return ending{}, corrupt(seg.path, err)
	}
	if mark > 0 {
		reason := "zeros"
		if bad != nil {
			reason = bad.reason
		}
		return ending{}, &CorruptionError{seg.path, seg.end, fmt.Sprintf("%s, but it was durable before the mark at %d was written", reason, mark)}
	}
	l.segments = append(l.segments, seg)
	l.head = head{seg: seg, f: f, off: seg.end, chain: s.r.chain, durable: true, marked: s.marked}
	return ending{settled: s.settled, torn: written - seg.end}, nil
}

// mend makes the records of the head durable, and cuts a torn tail.
func (l *Log) mend(end ending) error {
	seg := l.head.seg
	if err := l.fs.setHead(seg.path); err != nil {
		return err
	}
	if err := settle(l.head.f, end.settled, seg.end); err != nil || end.torn == 0 {
		return err
	}
	l.recovered.Torn = &TornTail{Segment: seg.path, Offset: seg.end}
	l.cfg.Log.Warn("wal: cut a torn tail", "segment", seg.path, "offset", seg.end)
	// The bytes behind the end stay there, unread forever: the next segment says where this one ends.
	return l.roll(0)
}

// settle makes the last batch durable by writing it again. The batch may be in the system's cache only. After a failed
// sync the system takes it for written, so that no other sync would write it (the "fsyncgate" of 2018).
func settle(f vfs.File, from, to int64) error {
	buf := make([]byte, min(windowSize, to-from))
	for from < to {
		b := buf[:min(int64(len(buf)), to-from)]
		if err := readFull(f, b, from); err != nil {
			return err
		}
		if _, err := f.WriteAt(b, from); err != nil {
			return err
		}
		from += int64(len(b))
	}
	return f.Sync()
}

// scanner takes the records of one segment into the state of their streams.
type scanner struct {
	log     *Log
	seg     *segment
	r       *reader
	byID    map[uint32]*scanned
	settled int64 // the offset of the last mark; all records before it were durable
	marked  bool  // the last record is a mark
	invalid bool  // the last record has a good checksum, but contradicts the earlier records
}

// scanned is the meaning of a stream number in a segment.
type scanned struct {
	s    *stream
	move moving // copies still to come, and the first of all
	at   place  // the place of the move record
	left uint64
	size int64
}

// run reads to the end; the error is a *recordError or the file's.
func (s *scanner) run() error {
	s.byID, s.settled = map[uint32]*scanned{}, headerSize
	for {
		rec, err := s.r.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if s.marked = rec.kind == kindMark; s.marked {
			s.settled = rec.offset
			continue
		}
		if err := s.take(rec); err != nil {
			s.invalid = true
			return &recordError{rec.offset, err.Error()}
		}
	}
}

func (s *scanner) take(rec record) error {
	if rec.kind == kindName {
		return s.name(rec)
	}
	sc := s.byID[rec.stream]
	if sc == nil {
		return fmt.Errorf("record of stream %d, which has no name", rec.stream)
	}
	st, size := sc.s, int64(headSize+len(rec.body))
	at, end := place{st.next, rec.offset, rec.chain, rec.stream}, rec.offset+size
	switch rec.kind {
	case kindData:
		run, more := s.r.more(rec.stream)
		s.log.recovered.Records += 1 + more
		st.wrote(s.seg, at, st.next+more, size+int64(len(run)), s.r.off)
		st.next += 1 + more
	case kindKeep:
		low, err := decodeKeep(rec.body)
		if err != nil || low > st.next {
			return errors.Join(err, fmt.Errorf("keep of stream %q out of order", st.name))
		}
		st.low = max(st.low, low)
	case kindMove:
		m, err := decodeMoving(rec.body)
		if err != nil || m.first+m.count != st.next {
			return errors.Join(err, fmt.Errorf("move of stream %q out of order", st.name))
		}
		at.first = m.first
		sc.move, sc.at, sc.left, sc.size = m, at, m.count, 0
	case kindCopy:
		if sc.left == 0 {
			return fmt.Errorf("copy in stream %q without a move", st.name)
		}
		sc.left--
		sc.size += size
		if sc.left == 0 {
			st.moved(s.seg, sc.at, sc.move.count, sc.size, end)
		}
	}
	return nil
}

// name gives a number its meaning. A stream that is seen for the first time starts here. Its earlier records are gone,
// or come again by a move.
func (s *scanner) name(rec record) error {
	n, err := decodeNaming(rec.body)
	if err != nil {
		return err
	}
	_, known := s.log.streams[n.name]
	st := s.log.stream(n.name)
	switch {
	case st == nil:
		return errors.New("too many streams")
	case !known:
		st.next, st.low = n.next, n.next
	case st.next != n.next:
		return fmt.Errorf("stream %q goes on at record %d where %d was to come", n.name, n.next, st.next)
	default:
		st.low = max(st.low, n.low)
	}
	s.byID[rec.stream] = &scanned{s: st}
	return nil
}

// moved notes that all that the stream needs up to the copies stands in the segment, behind the move at a place.
func (s *stream) moved(seg *segment, at place, count uint64, bytes, end int64) {
	for _, sp := range s.spans {
		sp.seg.refs--
	}
	s.spans = slices.Delete(s.spans, 0, len(s.spans))
	s.low = at.first
	s.wrote(seg, at, at.first+count-1, bytes, end)
}

// corrupt turns a *recordError into the error for the user.
func corrupt(path string, err error) error {
	if bad, ok := errors.AsType[*recordError](err); ok {
		return &CorruptionError{Segment: path, Offset: bad.offset, Reason: bad.reason}
	}
	if err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	return nil
}

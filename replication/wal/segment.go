package wal

import (
	"errors"
	"math/rand/v2"
	"path/filepath"

	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// roll ends the head and starts a segment with room for need bytes. Only the leader calls it, without mu.
//
// It keeps this order:
//   - The old segment is durable to its end before a header states so.
//   - The new segment has its header and size before its name is visible.
//   - The name is durable before a record in the segment is acknowledged, and before the file of the ends demands it.
//   - The old segment is cut only when it is no longer the head; see verifySize.
func (l *Log) roll(need int64) error {
	if err := l.syncHead(); err != nil {
		return err
	}
	old := l.head
	size := max(min(2*old.seg.size, l.cfg.SegmentSize), need+headerSize)
	h := header{number: old.seg.number + 1, size: size, prevEnd: old.off, prevSalt: old.seg.salt}
	freeing := l.reaper.held() > 0
	next, err := l.newHead(h)
	if err != nil && freeing { // a quota or a large segment may need the space of the removed segments
		l.reaper.wait()
		next, err = l.newHead(h)
	}
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.install(next)
	l.mu.Unlock()
	// Reserved space that was not used goes back. If that fails, or a crash undoes it, only space is lost.
	_ = old.f.Truncate(old.off)
	_ = old.f.Close()
	return l.saveLast()
}

// newHead makes the file of a segment.
func (l *Log) newHead(h header) (head, error) {
	h.owner, h.salt = l.cfg.Owner, rand.Uint64()
	seg := &segment{header: h, path: l.path(h.number), end: headerSize}
	f, err := createSegment(l.fs, seg)
	if err != nil {
		return head{}, err
	}
	if err := l.fs.setHead(seg.path); err != nil {
		return head{}, errors.Join(err, f.Close())
	}
	return head{seg: seg, f: f, off: headerSize, chain: uint32(h.salt), durable: true}, nil
}

// install makes a new head the log's, mu held.
func (l *Log) install(h head) {
	l.head = h
	l.segments = append(l.segments, h.seg)
}

func (l *Log) path(number uint64) string { return filepath.Join(l.cfg.Dir, segmentName(number)) }

// createSegment makes the file under a temporary name, which Open sweeps away, and renames the file when it is whole.
func createSegment(fs vfs.FS, seg *segment) (vfs.File, error) {
	tmp := seg.path + tmpSufx
	if err := writeNew(fs, tmp, seg.encode(), seg.size); err != nil {
		_ = fs.Remove(tmp) // else Open will
		return nil, err
	}
	if err := fs.Rename(tmp, seg.path); err != nil {
		return nil, err
	}
	if err := fs.SyncDir(filepath.Dir(seg.path)); err != nil {
		return nil, err
	}
	return fs.Open(seg.path)
}

// writeNew makes a file of a size, its first bytes given, and syncs it. It is closed again, since some systems rename
// no open file.
func writeNew(fs vfs.FS, name string, start []byte, size int64) error {
	f, err := fs.Create(name, size)
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(start, 0); err != nil {
		return errors.Join(err, f.Close())
	}
	return errors.Join(f.Sync(), f.Close())
}

// removeUnneeded removes the oldest segments that no stream needs, mu held on call and return. One at a time and each
// made durable before the next, oldest first, so that a crash leaves no gap.
func (l *Log) removeUnneeded() error {
	if l.removing || l.reading > 0 {
		return nil // the removal or replay in progress looks again at its end
	}
	l.removing = true
	var err error
	for l.err == nil && l.reading == 0 && len(l.segments) > 1 && l.segments[0].refs == 0 {
		path := l.segments[0].path
		l.segments = append(l.segments[:0], l.segments[1:]...)
		l.metrics.Removed++
		first := l.firstNeeded()
		l.mu.Unlock()
		if err = l.saveFirst(first); err == nil {
			err = l.reaper.remove(l.fs, path)
		}
		l.mu.Lock()
		if err != nil {
			l.poison(err)
			err = l.err
		}
	}
	l.removing = false
	l.idle.Broadcast()
	return err
}

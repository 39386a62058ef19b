package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/txn"
)

// restoreID names an empty transaction around the records of a restore. If it stays undecided, records are missing.
const restoreID txn.ID = "\x00mvcc restore"

var errHalfRestored = errors.New("mvcc: a crash has interrupted a restore: delete the journal, and restore again")

// image is a checked chain of backups.
type image struct {
	frames  []imageFrame // the frames of the full backup
	keys    int
	last    []byte
	changes map[string]write // the changes of the incremental backups
}

// headRoom is the longest head of a commit record. With room for it, the store and the journal share one copy of a frame.
const headRoom = 22

type imageFrame struct {
	rows  []byte // after headRoom bytes, in the form of the writes of a commit record
	count int
}

// CheckRestore implements [backup.Checker].
func (s *Store) CheckRestore(_ context.Context, r io.Reader) error {
	err := dump.Check(r, dumpKind)
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(err, s.checkEmpty())
}

func (s *Store) checkEmpty() error {
	if open := max(len(s.known), s.active.len()); s.index.count > 0 || open > 0 {
		return fmt.Errorf("mvcc: the store has %d keys and %d transactions: %w", s.index.count, open, backup.ErrNotEmpty)
	}
	return s.failure
}

// Restore implements [backup.Target]. Call it before the first transaction. All keys become visible in one commit.
// After a crash within Restore, Open rejects a journal that has only a part of them.
//
// The commit time is at least gap nanoseconds after the backup, and ReadAt rejects earlier times. The clock keeps it
// above the times of the lost store. Do not choose a gap that puts the store further ahead than the clock's MaxOffset.
func (s *Store) Restore(ctx context.Context, r io.Reader, gap uint64) error {
	im := image{changes: map[string]write{}}
	h, err := dump.Read(dump.Merge(r, dumpKind, readItem), dumpKind, im.add)
	floor, overflow := dump.Skip(h.Through, gap)
	if err = cmp.Or(err, overflow, s.readInterval(ctx), ctx.Err()); err != nil {
		return fmt.Errorf("mvcc: restore: %w", err)
	}
	batch, time, err := s.installImage(&im, floor)
	if err != nil {
		return err
	}
	return s.awaitCommit(ctx, batch, time)
}

func readRow(r *wire.Reader) (key []byte, w write) {
	if key, w.deleted = r.Bytes(), r.Bool(); !w.deleted {
		w.value = r.Bytes()
	}
	return key, w
}

func readItem(r *wire.Reader) ([]byte, dump.Item) {
	key, w := readRow(r)
	if w.deleted {
		return key, dump.Deletion
	}
	return key, dump.Value
}

func (im *image) add(h dump.Header, r *wire.Reader) {
	whole, before := *r, im.keys
	for r.Len() > 0 {
		switch key, w := readRow(r); {
		case h.Since > 0:
			im.changes[string(key)] = write{bytes.Clone(w.value), w.deleted}
		case w.deleted || im.keys > 0 && bytes.Compare(key, im.last) <= 0:
			r.Fail("key %.40q is out of order", key)
		default:
			im.last, im.keys = key, im.keys+1
		}
	}
	if im.keys > before {
		im.last = bytes.Clone(im.last)
		im.frames = append(im.frames, imageFrame{append(make([]byte, headRoom), whole.Rest()...), im.keys - before})
	}
}

// installImage installs the full backup at one time, and the changes at the next. Only the second time becomes visible.
func (s *Store) installImage(im *image, floor uint64) (_ *groupcommit.Batch, time uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	time, err = s.nextTime()
	if err = cmp.Or(err, s.checkEmpty()); err != nil {
		return nil, 0, err
	}
	time = max(time, floor) + 1
	s.last, s.changes = time, nil
	s.history.horizon = max(s.history.horizon, time)
	add := s.index.loader(im.keys)
	for _, frame := range im.frames {
		r, versions := wire.NewReader(frame.rows[headRoom:]), make([]version, frame.count)
		for i := range versions {
			key, w := readRow(&r)
			v := &versions[i]
			v.time, v.stamp, v.value = time-1, time-1, w.value
			add(string(key)).head.Store(v)
			s.live += len(key) + len(w.value)
		}
	}
	s.replayWrites(time, im.changes)
	s.installed.Store(time)
	s.commits.Add(1)
	if s.cfg.Journal == nil {
		s.visible.Store(time)
		return nil, time, nil
	}
	return s.logImage(im, time), time, nil
}

func (s *Store) logImage(im *image, time uint64) *groupcommit.Batch {
	s.enqueue(logged{record: encodePrepared(&Tx{id: restoreID})})
	for _, frame := range im.frames {
		head := wire.AppendUvarint(wire.AppendUvarint([]byte{format, kindCommit}, time-1), uint64(frame.count))
		record := frame.rows[headRoom-len(head):]
		copy(record, head)
		s.enqueue(logged{record: record})
	}
	s.growth = compaction.Growth{} // these records are as small as a checkpoint
	for key, w := range im.changes {
		s.enqueue(logged{record: encodeCommit(time, map[string]write{key: w})})
	}
	return s.enqueue(logged{record: encodeDecided(restoreID, time), time: time})
}

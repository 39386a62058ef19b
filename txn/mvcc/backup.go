package mvcc

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/backup"
)

var _ backup.TimedSource = (*Store)(nil)

// A frame of a backup is a row of: key | deleted | value, unless deleted. The keys of a full backup are sorted.
const dumpKind = "mvcc"

const (
	maxKeyLogBytes = 8 << 20
	keyLogOverhead = 24
)

// keyLog lists changed keys with the time of their installation, which is never below their commit time. Entries never
// change, so a copy can be read without the lock.
type keyLog struct {
	entries []keyChange
	bytes   int
	floor   uint64 // changes up to this time may be missing
}

type keyChange struct {
	key  string
	time uint64
}

func (l *keyLog) add(key string, time uint64) {
	l.entries = append(l.entries, keyChange{key, time})
	for l.bytes += len(key) + keyLogOverhead; l.bytes > maxKeyLogBytes; l.entries = l.entries[1:] {
		l.bytes -= len(l.entries[0].key) + keyLogOverhead
		l.floor = max(l.floor, l.entries[0].time)
	}
}

func (l *keyLog) appendKeys(keys []string, since uint64) []string {
	for _, e := range l.entries {
		if e.time > since {
			keys = append(keys, e.key)
		}
	}
	return keys
}

// changeLog is the state behind incremental backups. A store has none before its first backup.
type changeLog struct {
	origin        uint64
	puts, deletes keyLog
}

func (c *changeLog) add(key string, v *version) {
	if v.deleted {
		c.deletes.add(key, v.time)
	} else {
		c.puts.add(key, v.time)
	}
}

// Freeze implements [backup.Source]. It first waits for the decisions of the transactions that are prepared, because
// their coordinators may have acknowledged them. If ctx is done before, the error names these transactions.
// With a Config.History it then is FreezeAt at the current time.
//
// From its first backup on, the store remembers 8 MiB of written keys and 8 MiB of deleted keys, with 24 bytes more
// for each. After more writes an incremental backup scans all keys. After more deletions, or a restart, it is full.
func (s *Store) Freeze(ctx context.Context) (backup.View, error) {
	if err := s.awaitPrepared(ctx); err != nil {
		return nil, err
	}
	if s.cfg.History == 0 {
		return s.freeze(s.Begin()), nil
	}
	now, err := s.Now(ctx)
	if err != nil {
		return nil, err
	}
	return s.FreezeAt(ctx, now)
}

// awaitPrepared waits until the transactions that are prepared now are decided, and their writes are visible.
func (s *Store) awaitPrepared(ctx context.Context) error {
	s.mu.Lock()
	prepared := slices.DeleteFunc(slices.Collect(maps.Values(s.known)), func(tx *Tx) bool { return tx.state.load() != statePrepared })
	err := s.awaitUndecided(ctx, func() []*Tx {
		prepared = slices.DeleteFunc(prepared, func(tx *Tx) bool { return s.known[tx.id] != tx })
		return prepared
	})
	var batch *groupcommit.Batch
	if err == nil && s.visible.Load() < s.last {
		batch = s.log.Last()
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	return batch.Wait(ctx)
}

// FreezeAt implements [backup.TimedSource]. It waits and fails as [Store.ReadAt] does.
func (s *Store) FreezeAt(ctx context.Context, t clock.Timestamp) (backup.View, error) {
	tx, err := s.ReadAt(ctx, t)
	if err != nil {
		return nil, err
	}
	return s.freeze(tx), nil
}

func (s *Store) freeze(tx *Tx) *frozen {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changes == nil {
		s.changes = &changeLog{rand.Uint64(), keyLog{floor: s.last}, keyLog{floor: tx.snapshot}}
		for _, d := range s.deleted { // the open transaction has kept all later tombstones
			if d.time > tx.snapshot {
				s.changes.deletes.add(d.record.key, d.time)
			}
		}
	}
	return &frozen{tx, *s.changes}
}

// frozen is the backup.View of a Store.
type frozen struct {
	tx *Tx
	changeLog
}

func (f *frozen) Origin() uint64 { return f.origin }

func (f *frozen) Close() error {
	f.tx.drop()
	return nil
}

func (f *frozen) Write(ctx context.Context, since uint64, w io.Writer) (through uint64, err error) {
	switch through = f.tx.snapshot; {
	case f.tx.state.load() != stateOpen:
		return 0, ErrEnded
	case since > through || since > 0 && since < f.deletes.floor:
		return 0, fmt.Errorf("mvcc: changes since %d: %w", since, backup.ErrNeedFull)
	}
	return through, dump.Write(w, dump.Header{Kind: dumpKind, Since: since, Through: through}, func(frames io.Writer) error {
		var frame []byte
		for key, v := range f.changed(since) {
			if frame = wire.AppendBool(wire.AppendString(frame, key), v == nil); v != nil {
				frame = wire.AppendBytes(frame, v.value)
			}
			if len(frame) >= dump.FrameBytes {
				if _, err := frames.Write(frame); err != nil || ctx.Err() != nil {
					return cmp.Or(err, ctx.Err())
				}
				frame = frame[:0]
				runtime.Gosched() // writers go first
			}
		}
		_, err := frames.Write(frame)
		return err
	})
}

// changed yields the keys whose state differs from their state at since. The version of a deleted key is nil.
func (f *frozen) changed(since uint64) iter.Seq2[string, *version] {
	index, scan := &f.tx.store.index, since == 0 || since < f.puts.floor
	var keys []string
	if since > 0 {
		keys = f.deletes.appendKeys(keys, since)
	}
	if !scan {
		keys = f.puts.appendKeys(keys, since)
	}
	slices.Sort(keys)
	return func(yield func(string, *version) bool) {
		for _, key := range slices.Compact(keys) {
			var v *version
			if r := index.find(key); r != nil {
				v = f.tx.version(r)
			}
			if (v == nil || !scan && v.stamp > since) && !yield(key, v) {
				return
			}
		}
		for r := index.first.next[0].Load(); scan && r != nil; r = r.next[0].Load() {
			if v := f.tx.version(r); v != nil && v.stamp > since && !yield(r.key, v) {
				return
			}
		}
	}
}

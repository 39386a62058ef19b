package percolator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/backup"
)

// A frame of a backup is a row of: key | value.
const dumpKind = "percolator"

// restoreMark replaces the registry during a restore. No registry has its format byte.
var restoreMark = []byte{format + 1}

var errRestoring = errors.New("percolator: a restore is running or has failed; after a failure, restore into an empty store")

// Freeze implements [backup.Source]. The View is one snapshot of the whole database, so it shows all shards at one moment.
// Each backup is full. The store must be a [Scanner]; otherwise Write returns errors.ErrUnsupported.
func (db *DB) Freeze(ctx context.Context) (backup.View, error) {
	tx, err := db.Begin(ctx)
	if err != nil {
		return nil, err
	}
	tx.readOnly = true
	return frozen{tx}, nil
}

// frozen is the backup.View of a DB.
type frozen struct{ tx *Tx }

func (f frozen) Close() error {
	f.tx.Abort()
	return nil
}

// Write misses no key: a commit below the snapshot has made its rows before the snapshot began, and rows are never removed.
func (f frozen) Write(ctx context.Context, _ uint64, w io.Writer) (through uint64, err error) {
	if err := f.tx.check(""); err != nil {
		return 0, err
	}
	return 0, dump.Write(w, dump.Header{Kind: dumpKind}, func(frames io.Writer) error {
		var frame []byte
		var r row
		var newest uint64 // the newest time of all commits
		err := scan(ctx, f.tx.db.cfg.Store, rowPrefix, func(stored string, data []byte) error {
			key := strings.TrimPrefix(stored, rowPrefix)
			value, err := f.value(ctx, key, &r, data)
			if n := len(r.versions); n > 0 {
				newest = max(newest, r.versions[n-1].commit)
			}
			if errors.Is(err, ErrNotFound) {
				return nil
			} else if err != nil {
				return fmt.Errorf("percolator: back up %q: %w", key, err)
			}
			if frame = wire.AppendBytes(wire.AppendString(frame, key), value); len(frame) >= dump.FrameBytes {
				_, err = frames.Write(frame)
				frame = frame[:0]
			}
			return err
		})
		if err != nil {
			return err
		}
		// A reset oracle can pass the check of Open, because the registry lags. The snapshot then hides the last commits.
		if err := checkAbove(ctx, f.tx.db.cfg.Oracle, newest); err != nil {
			return err
		}
		_, err = frames.Write(frame)
		return err
	})
}

// value reads the snapshot from a scanned row. It asks the store again only if the row is locked.
func (f frozen) value(ctx context.Context, key string, r *row, data []byte) ([]byte, error) {
	if err := r.decode(data); err != nil {
		return nil, err
	}
	if f.tx.db.waste.note(key, r); r.lock.start == 0 {
		return r.at(f.tx.start)
	}
	held := r.lock
	value, err := f.tx.Get(ctx, key)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("the transaction with the start time %d and the primary key %q is undecided: %w", held.start, held.primary, err)
	}
	return value, err
}

// CheckRestore implements [backup.Checker].
func (db *DB) CheckRestore(ctx context.Context, r io.Reader) error {
	if err := dump.Check(r, dumpKind); err != nil {
		return err
	}
	return db.checkEmpty(ctx)
}

func (db *DB) checkEmpty(ctx context.Context) error {
	return scan(ctx, db.cfg.Store, rowPrefix, func(key string, _ []byte) error {
		return fmt.Errorf("percolator: the store has the key %q: %w", key, backup.ErrNotEmpty)
	})
}

// Restore implements [backup.Target]. Open the DB on an empty [Scanner], and keep other clients away. The shards may
// differ from the backup's shards. All keys get a new time from the oracle, so any oracle will do, and gap is unused.
//
// Restore writes one frame of about 64 KiB at a time. Until it succeeds, Open rejects the store.
func (db *DB) Restore(ctx context.Context, r io.Reader, _ uint64) error {
	if db.readers.closed.Load() {
		return errClosed
	}
	if err := db.checkEmpty(ctx); err != nil {
		return err
	}
	now, err := db.readers.nextTime(ctx)
	if err != nil {
		return err
	}
	return db.readers.inTurn(ctx, func() error {
		var failure error
		marked := false // not before the first frame, so that a foreign backup changes nothing
		_, err := dump.Read(r, dumpKind, func(_ dump.Header, frame *wire.Reader) {
			rows := readRows(frame, now)
			if frame.Err() == nil && !marked {
				marked, failure = true, db.replaceRegistry(ctx, restoreMark)
			}
			if frame.Err() == nil && failure == nil {
				failure = db.createRows(ctx, rows)
			}
			if failure != nil {
				frame.Fail("%v", failure)
			}
		})
		if err = cmp.Or(failure, err); err != nil {
			return fmt.Errorf("percolator: restore: %w", err)
		}
		return db.replaceRegistry(ctx, registry{newest: now}.encode())
	})
}

// readRows returns the encoded row of each key in a frame.
func readRows(frame *wire.Reader, commit uint64) map[string][]byte {
	rows := map[string][]byte{}
	for frame.Len() > 0 {
		key, value := frame.String(), frame.Bytes()
		if len(key) > MaxKeyBytes || len(value) > MaxValueBytes {
			frame.Fail("a key of %d bytes has a value of %d bytes", len(key), len(value))
		}
		rows[key] = (&row{created: commit, versions: []version{{commit: commit, write: write{value: value}}}}).encode()
	}
	return rows
}

func (db *DB) createRows(ctx context.Context, rows map[string][]byte) error {
	return eachKey(slices.Collect(maps.Keys(rows)), nil, func(key string) error {
		ok, err := db.cfg.Store.Swap(ctx, rowPrefix+key, 0, rows[key])
		if err == nil && !ok {
			err = fmt.Errorf("another client has written %q", key)
		}
		return err
	})
}

// replaceRegistry ends all announcements. The caller has the turn of the readers.
func (db *DB) replaceRegistry(ctx context.Context, value []byte) error {
	db.readers.mu.Lock()
	db.readers.listed = false
	db.readers.mu.Unlock()
	for {
		_, version, err := db.cfg.Store.Get(ctx, clientsKey)
		if err != nil {
			return err
		}
		if ok, err := db.cfg.Store.Swap(ctx, clientsKey, version, value); ok || err != nil {
			return err
		}
	}
}

package percolator

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/wire"
)

// waste lists the rows in which this client has seen old versions that are worth a sweep. A deletion cannot remove the
// value at once, because older snapshots may read it. The zero value works.
type waste struct {
	mu   sync.Mutex
	rows map[string]version // the row is swept when no snapshot sees this version
}

func (w *waste) note(key string, r *row) {
	if v, ok := r.waste(); ok {
		w.add(key, v)
	}
}

func (w *waste) add(key string, v version) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.rows == nil {
		w.rows = map[string]version{}
	}
	w.rows[key] = v
}

// take removes the rows for which f holds, and returns them.
func (w *waste) take(f func(version) bool) map[string]version {
	w.mu.Lock()
	defer w.mu.Unlock()
	taken := map[string]version{}
	for key, v := range w.rows {
		if f(v) {
			taken[key] = v
			delete(w.rows, key)
		}
	}
	if len(w.rows) == 0 {
		w.rows = nil // a map does not shrink
	}
	return taken
}

func (w *waste) empty() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.rows) == 0
}

// runSweeps sweeps ten times per ReaderTTL. Once per ReaderTTL, a client that has worked also adopts rows.
func (db *DB) runSweeps(ctx context.Context) {
	var commits uint64
	for tick := 1; backoff.Sleep(ctx, db.cfg.ReaderTTL/10) == nil; tick++ {
		limited, cancel := context.WithTimeout(ctx, db.cfg.ReaderTTL)
		if now := db.commits.Load(); tick%10 == 0 && now != commits {
			commits = now
			db.adopt(limited)
		}
		db.report("percolator: a sweep has failed, so old versions stay in the store", db.sweep(limited))
		cancel()
	}
}

// sweep removes the unneeded versions of the listed rows. A row that fails stays listed.
func (db *DB) sweep(ctx context.Context) error {
	if db.waste.empty() {
		return nil
	}
	needed, err := db.readers.learn(ctx)
	if err != nil {
		return err
	}
	var failures []error
	rows := db.waste.take(needed.excludes)
	for keys := range slices.Chunk(slices.Collect(maps.Keys(rows)), maxSweptAtOnce) {
		failures = append(failures, eachKey(keys, nil, func(key string) error {
			err := db.withRow(ctx, key, func(r *row) bool { return r.trim(needed) })
			if err != nil {
				db.waste.add(key, rows[key])
			}
			return err
		}))
	}
	return errors.Join(failures...)
}

// maxSweptAtOnce bounds the concurrent calls of a sweep to 1,024.
const maxSweptAtOnce = 1024 * MaxWrites / parallelKeys

// lastSweep sweeps, and leaves the remaining rows under wasteKey. It adopts first, so that the list also shrinks if all
// clients have short lives. A row that is dropped here is listed again by its next reader or writer.
func (db *DB) lastSweep() {
	if db.waste.empty() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), db.cfg.ReaderTTL/2)
	defer cancel()
	sweeping, stop := context.WithTimeout(ctx, db.cfg.ReaderTTL/4)
	defer stop()
	db.adopt(sweeping)
	_ = db.sweep(sweeping) // the rows that fail go to the other clients
	var left []byte
	for key, v := range db.waste.take(func(version) bool { return true }) {
		if len(left) < MaxRowBytes/2 {
			left = appendWaste(left, key, v)
		}
	}
	for try := 0; len(left) > 0; try++ {
		list, version, err := db.cfg.Store.Get(ctx, wasteKey)
		if version == 0 {
			list = []byte{format}
		}
		if err != nil || len(list) == 0 || list[0] != format || len(list)+len(left) > MaxRowBytes {
			return
		}
		if ok, err := db.cfg.Store.Swap(ctx, wasteKey, version, slices.Concat(list, left)); ok || err != nil || backOff(ctx, 2*try) != nil {
			return
		}
	}
}

// The value of wasteKey is the format byte and a row of: key | commit | until.
func appendWaste(b []byte, key string, v version) []byte {
	return wire.AppendUvarint(wire.AppendUvarint(wire.AppendString(b, key), v.commit), v.until)
}

// adopt takes over the rows that closed clients have left.
func (db *DB) adopt(ctx context.Context) {
	list, stored, err := db.cfg.Store.Get(ctx, wasteKey)
	if err != nil || stored == 0 || len(list) <= 1 || list[0] != format {
		return
	}
	if ok, err := db.cfg.Store.Swap(ctx, wasteKey, stored, []byte{format}); !ok && err == nil {
		return
	}
	for r := wire.NewReader(list[1:]); r.Len() > 0; {
		if key, v := r.String(), (version{commit: r.Uvarint(), until: r.Uvarint()}); r.Err() == nil {
			db.waste.add(key, v)
		}
	}
}

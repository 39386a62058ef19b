package percolator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/txn"
)

// The limits. An operation beyond them returns coterie.ErrTooLarge and changes nothing.
const (
	MaxKeyBytes   = 256       // the limit of one key
	MaxValueBytes = 64 << 10  // the limit of one value
	MaxWrites     = 1024      // keys that one transaction writes
	MaxRowBytes   = 960 << 10 // the limit of all versions of a key; writers of a full row get ErrConflict until readers end
)

// Errors of this package. They come wrapped: test with errors.Is.
var (
	// ErrConflict is returned when a transaction lost against another. It is a txn.ErrAborted too. Try again.
	ErrConflict = fmt.Errorf("percolator: conflict: %w", txn.ErrAborted)
	// ErrUnknownOutcome is coterie.ErrUnknownOutcome. The transaction may have committed: read the keys to find out.
	ErrUnknownOutcome = coterie.ErrUnknownOutcome
	// ErrNotFound is returned by Get for a key that the snapshot does not have.
	ErrNotFound = fmt.Errorf("percolator: no such key%.0w", coterie.ErrNotFound)
	// ErrEnded is returned for the use of a transaction after Commit or Abort.
	ErrEnded = errors.New("percolator: transaction has ended")
	// ErrReadOnly is returned by Put and Delete in a View.
	ErrReadOnly = errors.New("percolator: transaction is read-only")
	// ErrBadStore is returned by Open for a store that fails the self-test. Correct its Swap.
	ErrBadStore = errors.New("percolator: Store.Swap does not compare versions")
	// ErrOracleBehind is returned when the oracle has lost its state. Use the oracle with which the store was written.
	ErrOracleBehind = errors.New("percolator: the oracle is behind times that were already used")
	// ErrShards is returned if the stores differ from the list of the first use of [Shards]. Give Shards that list.
	ErrShards = errors.New("percolator: the stores are not the shards of the database")

	errClosed = fmt.Errorf("percolator: %w", coterie.ErrClosed)
)

// Level is an isolation level.
type Level uint8

const (
	// Snapshot is snapshot isolation. It allows write skew.
	Snapshot Level = iota
	// Serializable also checks at the commit time that the keys read are unchanged. All writers must use this level.
	Serializable
)

// String returns a name such as "snapshot".
func (l Level) String() string { return enum.Name(l, "snapshot", "serializable") }

// Config configures a [DB].
type Config struct {
	Store  Store      // required
	Oracle TimeSource // required; usually an *Oracle
	Level  Level      // default Snapshot

	LockTTL     time.Duration // how long the locks of a silent client stay; default 3 s
	ReaderTTL   time.Duration // how long the snapshots of a silent client stay; default 10 s, at least 1 s
	OpenTimeout time.Duration // how long Open waits for the store and the oracle; default 10 s

	// Log gets a rare warning if the renewals, the sweeps or the cleanups after commits fail for a minute.
	// Default slog.Default from Warn up.
	Log *slog.Logger
}

func (c Config) validate() error {
	v := valid.New("percolator: Config.")
	v.Refuse(c.Store == nil || c.Oracle == nil, "Store and Config.Oracle are required")
	v.Refuse(c.Level > Serializable, "Level %d is unknown", c.Level)
	v.Refuse(c.LockTTL < 0 || c.OpenTimeout < 0, "LockTTL and Config.OpenTimeout must not be negative")
	v.Unit("LockTTL", c.LockTTL)
	v.Refuse(c.ReaderTTL < time.Second, "ReaderTTL %v is below 1s", c.ReaderTTL)
	return v.Err()
}

// DB is one client of a store. It is safe for concurrent use. It owns two goroutines, which end with Close.
type DB struct {
	cfg     Config
	readers *readers
	waste   waste
	rows    sync.Pool // holds *row
	stop    context.CancelFunc
	wg      sync.WaitGroup
	outages notice.Outages

	commits, conflicts, resolved atomic.Uint64
}

// Open tests the store and the oracle, and returns a client. Errors: [ErrBadStore], [ErrOracleBehind], [ErrShards],
// *coterie.FormatError, a wrong field of Config, an unfinished [DB.Restore], and the errors of the store and the oracle.
func Open(cfg Config) (*DB, error) {
	cfg.LockTTL = cmp.Or(cfg.LockTTL, 3*time.Second)
	cfg.ReaderTTL = valid.Clamp(cmp.Or(cfg.ReaderTTL, 10*time.Second), 2)
	cfg.OpenTimeout = cmp.Or(cfg.OpenTimeout, 10*time.Second)
	cfg.Log = notice.Log(cfg.Log)
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), cfg.OpenTimeout)
	defer cancel()
	if err := selfTest(ctx, cfg.Store); err != nil {
		return nil, err
	}
	if err := checkWhole(ctx, cfg.Store); err != nil {
		return nil, err
	}
	begun := time.Now()
	if err := checkOracle(ctx, cfg); err != nil {
		return nil, err
	}
	running, stop := context.WithCancel(context.Background())
	db := &DB{cfg: cfg, readers: newReaders(cfg, time.Since(begun)), rows: sync.Pool{New: func() any { return new(row) }}, stop: stop}
	db.wg.Go(func() { db.readers.run(running, db.report) })
	db.wg.Go(func() { db.runSweeps(running) })
	return db, nil
}

// report takes the outcome of work that no caller waits for. The message names the work.
func (db *DB) report(message string, err error) {
	if err == nil {
		db.outages.End(message)
	} else if !db.readers.closed.Load() {
		db.outages.Log(db.cfg.Log, message, message, "err", err)
	}
}

// Close releases the snapshots of this client, and frees its deleted values or leaves them to the other clients.
// That takes at most Config.ReaderTTL. Close does not close the store. Closing twice is harmless.
func (db *DB) Close() error {
	db.readers.closed.Store(true)
	db.stop()
	db.wg.Wait()
	err := db.readers.renew(context.Background())
	if err == nil {
		db.lastSweep()
	}
	return err
}

// Begin starts a transaction, which must be ended by Commit or Abort.
func (db *DB) Begin(ctx context.Context) (*Tx, error) {
	tx := &Tx{db: db}
	if err := db.readers.begin(ctx, tx); err != nil {
		return nil, notCommitted(err)
	}
	return tx, nil
}

// Update runs f in a transaction and commits it. After [ErrConflict] it runs f again, as long as ctx allows. Another
// error of f aborts the transaction and is returned. See [Tx.Commit] for the other errors.
func (db *DB) Update(ctx context.Context, f func(tx *Tx) error) error {
	for try := 0; ; try++ {
		err := db.attempt(ctx, f)
		if !errors.Is(err, ErrConflict) {
			return err
		}
		db.conflicts.Add(1)
		if ended := backOff(ctx, try); ended != nil {
			return fmt.Errorf("%w, after %w", ended, err)
		}
	}
}

// View is [DB.Update] with a read-only transaction.
func (db *DB) View(ctx context.Context, f func(tx *Tx) error) error {
	return db.Update(ctx, func(tx *Tx) error {
		tx.readOnly = true
		return f(tx)
	})
}

func (db *DB) attempt(ctx context.Context, f func(tx *Tx) error) error {
	tx, err := db.Begin(ctx)
	if err != nil {
		return err
	}
	defer tx.Abort()
	if err := f(tx); err != nil {
		return err
	}
	return tx.Commit(ctx)
}

// backOff waits for a random time that doubles with each try, up to about 100 ms.
func backOff(ctx context.Context, try int) error {
	const first = 100 * time.Microsecond
	return backoff.Policy{First: first, Longest: first << 10}.Wait(ctx, try)
}

// Metrics counts the work of a DB.
type Metrics struct {
	Commits   uint64 `help:"Committed transactions that wrote."`
	Conflicts uint64 `help:"Tries of Update and View that lost a conflict."`
	Resolved  uint64 `help:"Locks of other transactions that this client has committed or rolled back."`
}

// Metrics returns the counters.
func (db *DB) Metrics() Metrics {
	return Metrics{db.commits.Load(), db.conflicts.Load(), db.resolved.Load()}
}

// withRow calls f with the row of a key, and stores the row if f reports a change. If another client changed the row
// first, withRow starts again. The function f must not keep the row.
func (db *DB) withRow(ctx context.Context, key string, f func(r *row) (changed bool)) error {
	r := db.rows.Get().(*row)
	defer db.rows.Put(r)
	stored := rowPrefix + key
	for ctx.Err() == nil {
		data, version, err := db.cfg.Store.Get(ctx, stored)
		if version == 0 {
			*r = row{}
		} else if err == nil {
			err = r.decode(data)
		}
		if err != nil {
			return fmt.Errorf("percolator: read %q: %w", key, err)
		}
		done := !f(r)
		if !done {
			done, err = db.cfg.Store.Swap(ctx, stored, version, r.encode())
		}
		if done || err != nil {
			db.waste.note(key, r)
			return err
		}
	}
	return ctx.Err()
}

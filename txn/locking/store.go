package locking

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/recent"
)

// The limits. An operation beyond them returns coterie.ErrTooLarge and changes nothing.
const (
	MaxKeyBytes = 4 << 10  // the limit of a key, and of an ID
	MaxTxBytes  = 64 << 20 // the limit of one transaction's values and locks; a lock counts its keys and 64 bytes
)

// Errors of transactions. They come wrapped: test with errors.Is.
var (
	// ErrConflict is returned by a transaction that the Policy has aborted. It is a txn.ErrAborted too. Try again.
	ErrConflict = fmt.Errorf("locking: conflict: %w", txn.ErrAborted)
	// ErrEnded is returned for the use of a transaction after Commit or Abort.
	ErrEnded = errors.New("locking: transaction has ended")
	// ErrPrepared is returned for further work in a prepared transaction.
	ErrPrepared = errors.New("locking: transaction is prepared")
	// ErrReadOnly is returned for a write or an exclusive lock in a View.
	ErrReadOnly = errors.New("locking: transaction is read-only")

	errClosed = fmt.Errorf("locking: %w", coterie.ErrClosed)
)

// Config configures a [Store]. The zero value is a store in memory.
type Config struct {
	Policy  Policy          // default WoundWait
	Journal coterie.Journal // makes the store durable; the store does not close it; default nil
	// CheckpointBytes is the least growth of the journal after which the store writes its whole state. Default 64 MiB.
	CheckpointBytes int
}

// Store is a transactional key-value store. It is safe for concurrent use.
type Store struct {
	cfg     Config
	stopped chan struct{} // closed when failure is set
	journal journal

	mu      sync.Mutex // guards the fields below, and the state of all transactions
	data    index
	locks   table
	joined  map[txn.ID]*Tx
	aborted recent.Aborted
	newest  int64 // the birth of the newest local transaction
	failure error
	metrics Metrics
}

// Open makes a store and replays its journal. A record of a newer version gives a *coterie.FormatError.
func Open(cfg Config) (*Store, error) {
	v := valid.New("locking: Config.")
	v.Refuse(cfg.Policy > Detect, "Policy %d is unknown", cfg.Policy)
	v.Refuse(cfg.CheckpointBytes < 0, "CheckpointBytes is negative")
	if err := v.Err(); err != nil {
		return nil, err
	}
	cfg.CheckpointBytes = cmp.Or(cfg.CheckpointBytes, 64<<20)
	s := &Store{
		cfg: cfg, stopped: make(chan struct{}), joined: map[txn.ID]*Tx{},
		data: index{values: map[string][]byte{}}, locks: table{keys: map[string][]*request{}},
	}
	if err := s.replay(); err != nil {
		return nil, fmt.Errorf("locking: replay: %w", err)
	}
	return s, nil
}

// Begin starts a transaction, which must be ended by Commit or Abort. See [Tx.Retry] for a further try.
func (s *Store) Begin() *Tx {
	now := time.Now().UnixNano()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newest = max(s.newest+1, now)
	return &Tx{store: s, born: s.newest}
}

// Update runs f in a transaction and commits it. After a conflict it runs f again, as long as ctx allows. Another
// error of f aborts the transaction and is returned. See [Tx.Commit] for the other errors.
func (s *Store) Update(ctx context.Context, f func(tx *Tx) error) error {
	tx, err := s.Begin(), ctx.Err()
	defer tx.Abort()
	for err == nil {
		if err = f(tx); err == nil {
			err = tx.Commit(ctx)
		}
		if err == nil || !errors.Is(tx.Err(), ErrConflict) {
			return err
		}
		err = tx.Retry(ctx)
	}
	return err
}

// View is [Store.Update] with a read-only transaction. It takes shared locks, so it too may run again.
func (s *Store) View(ctx context.Context, f func(tx *Tx) error) error {
	return s.Update(ctx, func(tx *Tx) error {
		tx.readOnly = true
		return f(tx)
	})
}

// release frees the locks of a transaction. Its later calls return reason. The caller holds mu.
func (s *Store) release(tx *Tx, reason error) {
	tx.err = reason
	s.locks.release(tx)
	if tx.released != nil {
		close(tx.released)
		tx.released = nil
	}
}

// await releases mu until the channel is closed, ctx is done or the store stops.
func (s *Store) await(ctx context.Context, event <-chan struct{}) error {
	s.mu.Unlock()
	select {
	case <-event:
	case <-ctx.Done():
	case <-s.stopped:
	}
	s.mu.Lock()
	return cmp.Or(s.failure, ctx.Err())
}

// stop rejects all further work. The caller holds mu.
func (s *Store) stop(reason error) {
	if s.failure == nil {
		s.failure = reason
		close(s.stopped)
	}
}

// Close ends all waits for locks, and waits for the commits in progress. It returns the error of a failed journal.
// Closing twice is harmless.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure == nil {
		s.saveDiscarded()
	}
	s.stop(errClosed)
	return s.journal.Drain()
}

// Metrics counts the work and the contents of a Store.
type Metrics struct {
	Commits   uint64 `help:"Committed transactions that wrote."`
	Conflicts uint64 `help:"Transactions that the Policy has aborted."`
	Waits     uint64 `help:"Lock requests that had to wait."`
	Keys      int    `help:"Keys in the store."`
	Locked    int    `help:"Keys and ranges that are locked."`
}

// Metrics returns the counters.
func (s *Store) Metrics() Metrics {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.metrics
	m.Keys, m.Locked = len(s.data.values), len(s.locks.keys)+s.locks.ranged
	return m
}

// ServesOneNode returns true. So a node aborts the prepared transactions for which it has no vote; see [txn.Recoverer].
func (*Store) ServesOneNode() bool { return true }

package mvcc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/recent"
)

// Errors of transactions. They come wrapped: test with errors.Is.
var (
	// ErrConflict is returned by Commit and Prepare of a transaction that was aborted because a concurrent one was
	// first. It is a txn.ErrAborted too. Begin a new transaction and try again, as Update does.
	ErrConflict = fmt.Errorf("mvcc: conflict: %w", txn.ErrAborted)
	// ErrReadOnly is returned by Put and Delete in a View.
	ErrReadOnly = errors.New("mvcc: transaction is read-only")
	// ErrEnded is returned for the use of a transaction that was committed or aborted.
	ErrEnded = errors.New("mvcc: transaction has ended")
	// ErrPrepared is returned for further work in a prepared transaction.
	ErrPrepared = errors.New("mvcc: transaction is prepared")
	// ErrTooLarge is returned by Commit and Prepare of a transaction that does not fit into one record of the journal,
	// which has at most 1 GiB. The transaction is aborted, and the store goes on. Divide the work.
	ErrTooLarge = fmt.Errorf("mvcc: transaction %w for the journal", coterie.ErrTooLarge)
)

// errClosed is the failure of a store that was closed; an error of its journal may be a coterie.ErrClosed too.
var errClosed = fmt.Errorf("mvcc: %w", coterie.ErrClosed)

// Level is the isolation level of a store.
type Level uint8

const (
	// Serializable is serializable snapshot isolation (Cahill, Roehm and Fekete, 2008): as if one transaction ran after
	// another. Reads, also of missing keys and of ranges, are remembered until no concurrent transaction is left.
	Serializable Level = iota
	// Snapshot is snapshot isolation (Berenson et al., 1995): every transaction reads the state as of its begin, and of
	// two that write one key the first to commit wins. It allows write skew.
	Snapshot
)

// String returns a name such as "serializable".
func (l Level) String() string { return enum.Name(l, "serializable", "snapshot") }

// Config configures a Store. The zero value is a serializable store in memory.
type Config struct {
	Level Level // default Serializable
	// Journal makes the store durable. Open replays it, and a commit is in it before the commit is visible or
	// acknowledged. The Store calls it from one goroutine at a time, and does not close it. Default nil: in
	// memory.
	Journal coterie.Journal
	// Clock gives commits their timestamps; it may be shared with other stores of the node. Default: one of
	// its own.
	Clock *clock.HLC
	// Interval orders commits by real time. A commit takes its time from this clock instead of Clock, and
	// waits until that time has surely passed. Commits wait while the clock is not synchronized. Default nil:
	// no commit wait.
	Interval *clock.IntervalClock
	// History is how long the store keeps overwritten versions for [Store.ReadAt]. Default 10 s with an
	// Interval. Without an Interval the default is 0, which turns ReadAt off.
	History time.Duration
	// CheckpointBytes is the least number of appended bytes after which the store writes its whole state
	// again and releases the older records. If the state is larger, the store waits for more bytes. Default
	// 64 MiB.
	CheckpointBytes int
}

// Store is a multi-version key-value store. It is safe for concurrent use, but each of its transactions must be used by
// one goroutine at a time. It owns one goroutine while it writes its Journal, which has ended when Close returns.
type Store struct {
	cfg   Config
	index index

	visible atomic.Uint64 // commits up to this time are seen by those that begin now

	mu      sync.Mutex                  // guards the fields below, and all changes of the index
	known   map[txn.ID]*Tx              // transactions with an ID, open and prepared
	aborted recent.Aborted              // the IDs that an Abort, a rejected Prepare or an earlier Close has ended
	ranged  map[*Tx]struct{}            // the prepared transactions that have searched a range
	recent  []*footprint                // the committed serializable writers that still matter, by commit time
	dropped uint64                      // the newest commit that recent has lost to its bound
	gaps    gaps                        // the readers of ranges
	deleted []tombstone                 // in the order of their commits
	last    uint64                      // the newest commit time given out
	failure error                       // why nothing is accepted any more
	log     *groupcommit.Writer[logged] // gets no item without a journal
	growth  compaction.Growth
	copied  int64 // bytes of the promises and aborted IDs in the last checkpoint
	live    int   // bytes of the newest versions, about

	bounds

	active  activeSet
	history history
	changes *changeLog // guarded by mu

	overwritten overwritten

	chunks    atomic.Uint64 // counts the chunks of all checkpoints, and the replay as one more
	installed atomic.Uint64 // all versions of commits until this one are in the index

	commits, conflicts, skews atomic.Uint64
}

// bounds are constants that tests lower.
type bounds struct {
	record int // the longest record in bytes; a log of package wal takes 1 GiB
	few    int // how many commits since its begin a transaction looks through one by one
	recent int // how many commits are remembered one by one
	sparse int // how many versions of a key there may be, visible or not
}

// tombstone is a deletion whose record can go once everybody sees it.
type tombstone struct {
	record *record
	time   uint64
}

// Open makes a store, and replays its journal if it has one. The error names the record that cannot be replayed.
func Open(cfg Config) (*Store, error) {
	v := valid.New("mvcc: Config.")
	v.Refuse(cfg.Level > Snapshot, "Level %d is unknown", cfg.Level)
	v.Refuse(cfg.CheckpointBytes < 0, "CheckpointBytes is negative")
	v.Refuse(cfg.History < 0, "History is negative")
	v.Unit("History", cfg.History)
	if err := v.Err(); err != nil {
		return nil, err
	}
	if cfg.History == 0 && cfg.Interval != nil {
		cfg.History = defaultHistory
	}
	if cfg.CheckpointBytes == 0 {
		cfg.CheckpointBytes = 64 << 20
	}
	s := &Store{cfg: cfg, bounds: bounds{record: 1 << 30, few: 64, recent: 1 << 16, sparse: 16}, known: make(map[txn.ID]*Tx), ranged: make(map[*Tx]struct{})}
	s.log = groupcommit.New(groupcommit.Config[logged]{
		Journal: cfg.Journal, Mutex: &s.mu, Write: s.write, Checkpoint: s.checkpoint, Fail: s.fail,
	})
	s.index.init()
	s.gaps.init()
	s.active.init()
	s.history.init()
	if cfg.Journal != nil {
		if err := cfg.Journal.Replay(s.replay); err != nil {
			return nil, fmt.Errorf("mvcc: replay: %w", err)
		}
	}
	s.chunks.Store(1)
	if s.known[restoreID] != nil {
		return nil, errHalfRestored
	}
	if err := s.startClock(); err != nil {
		return nil, err
	}
	s.visible.Store(s.last)
	s.startHistory()
	return s, nil
}

// startClock makes sure that new timestamps are above all that were replayed.
func (s *Store) startClock() error {
	floor := clock.Timestamp{Time: s.last}
	if s.cfg.Clock == nil {
		c, err := clock.NewHLC(clock.HLCConfig{Floor: floor})
		if err != nil {
			return fmt.Errorf("mvcc: clock: %w", err)
		}
		s.cfg.Clock = c
		return nil
	}
	if s.last == 0 {
		return nil
	}
	if _, err := s.cfg.Clock.Update(floor); err != nil && s.cfg.History == 0 { // nextTime tolerates a clock that is behind
		return fmt.Errorf("mvcc: the journal is ahead of Config.Clock: %w", err)
	}
	return nil
}

// Get returns a key's newest committed value, and whether there is one. It is a transaction of one read. It takes no
// lock. The caller must not change the value, but may append to it.
func (s *Store) Get(key string) ([]byte, bool) {
	r := s.index.find(key)
	if r == nil {
		return nil, false
	}
	for {
		now := s.visible.Load()
		newest := r.head.Load()
		v := newest
		for v != nil && v.time > now {
			v = v.next.Load()
		}
		if v != newest && s.visible.Load() != now {
			continue // the version that was seen at that time may be gone
		}
		if v == nil || v.deleted {
			return nil, false
		}
		return v.value, true
	}
}

// Update runs f in a transaction and commits it. It starts again from the beginning as long as the error is ErrConflict
// and ctx allows. Another error of f aborts the transaction and is returned.
//
// When ctx is done, the error is ctx.Err(). It is joined with ErrConflict if the last try failed by a conflict: then
// nothing has happened. It is joined with coterie.ErrUnknownOutcome if the commit was waiting for the journal.
func (s *Store) Update(ctx context.Context, f func(tx *Tx) error) error {
	return s.try(ctx, false, f)
}

// try runs f in transactions until one does not fail by a conflict.
func (s *Store) try(ctx context.Context, readOnly bool, f func(tx *Tx) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	for conflicts := 0; ; conflicts++ {
		err := s.once(ctx, readOnly, f)
		if !errors.Is(err, ErrConflict) {
			return err
		}
		s.settle(ctx, backoff.Policy{First: shortestPause, Longest: longestPause}.Pause(conflicts))
		if ended := ctx.Err(); ended != nil {
			return fmt.Errorf("%w, after %w", ended, err)
		}
	}
}

// once runs f in a transaction, which ends also if f panics.
func (s *Store) once(ctx context.Context, readOnly bool, f func(tx *Tx) error) error {
	tx := s.Begin()
	tx.readOnly = readOnly
	defer tx.drop()
	if err := f(tx); err != nil {
		return err
	}
	return tx.Commit(ctx, tx.id)
}

// The pauses of a transaction that is tried again: its rival may be prepared, and wait for others.
const (
	shortestPause = 10 * time.Microsecond
	longestPause  = 10 * time.Millisecond
)

// settle waits until all committed writes are visible, and for a while if a prepared transaction may be in the way. It
// returns early when ctx is done or the journal fails, which the next try sees.
func (s *Store) settle(ctx context.Context, pause time.Duration) {
	s.mu.Lock()
	var batch *groupcommit.Batch
	if s.visible.Load() < s.last && s.failure == nil {
		batch = s.log.Last()
	}
	prepared := len(s.known) > 0
	s.mu.Unlock()
	if batch != nil {
		_ = batch.Wait(ctx)
		return
	}
	if prepared {
		_ = backoff.Sleep(ctx, pause)
	}
}

// View runs f in a read-only transaction. In a Serializable store it runs f again, as long as ctx allows, if the reads
// of f fit no serial order. Only the last run counts, so no effect of an earlier run of f may remain.
//
// The length of f does not matter. Only a writer that had not committed at the begin of the View can cause another run.
// That writer must have read a value that was overwritten before the begin, and must write a key that f reads.
func (s *Store) View(ctx context.Context, f func(tx *Tx) error) error {
	return s.try(ctx, true, f)
}

// Begin starts a transaction, which must be ended by Commit or Abort. Until then the store keeps the versions that the
// transaction can see.
func (s *Store) Begin() *Tx {
	tx := &Tx{store: s, commits: s.commits.Load()}
	s.active.begin(tx, &s.visible)
	return tx
}

// Join returns the transaction under an ID, and begins it at the first call. The transaction is the part of this store
// in a transaction across nodes. The error is ErrPrepared once the transaction is prepared. It is txn.ErrUnknown after
// an Abort of the ID, a rejected Prepare, or a Close since an earlier Join. A part of the work may then be lost, so the
// rest must not commit. The store remembers the newest 65,536 such IDs.
// Try the transaction again under a new ID.
func (s *Store) Join(id txn.ID) (*Tx, error) {
	if id == "" {
		return nil, errors.New("mvcc: Join without an ID")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure != nil {
		return nil, s.failure
	}
	tx := s.known[id]
	if tx == nil {
		if s.aborted.Has(id) {
			return nil, fmt.Errorf("mvcc: join %s: an abort or a restart has discarded its work: %w", id, txn.ErrUnknown)
		}
		tx = &Tx{store: s, id: id, commits: s.commits.Load()}
		s.active.begin(tx, &s.visible)
		s.known[id] = tx
	}
	if tx.state.load() == statePrepared {
		return nil, fmt.Errorf("join %s: %w", id, ErrPrepared)
	}
	return tx, nil
}

// Err returns the error that stopped the store: an error of its journal, or ErrClosed. It is nil while the store works.
func (s *Store) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failure
}

// Close ends the store once the commits in progress are in the journal. Closing twice is harmless.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure == nil {
		s.failure = errClosed
		s.noteOpen()
	}
	s.history.wakeReaders()
	return s.log.Drain()
}

// noteOpen writes down which transactions with an ID lose their work by the Close of the store. If their work went on in
// the next incarnation of the store, half of it would be committed. The caller holds mu.
func (s *Store) noteOpen() {
	if s.cfg.Journal == nil {
		return
	}
	for id, tx := range s.known {
		if tx.state.load() == stateOpen {
			s.aborted.Add(id, false)
		}
	}
	s.saveAborted(false)
}

// saveAborted queues a record for all aborted IDs, or for the IDs that the journal lacks. The caller holds mu.
func (s *Store) saveAborted(all bool) {
	for _, id := range s.aborted.Save(all) {
		if tx := s.known[id]; tx == nil || tx.state.load() != statePrepared { // in a stored journal, an aborted ID can have prepared again
			s.enqueue(logged{record: encodeDecided(id, 0)})
		}
	}
}

// Metrics counts the work and the contents of a Store.
type Metrics struct {
	Commits    uint64 `help:"Transactions that have committed."`
	Conflicts  uint64 `help:"Transactions that were aborted because another transaction was first to write a key."`
	Skews      uint64 `help:"Transactions that were aborted because their reads would have fit no serial order."`
	Keys       int    `help:"Keys in the store, with the deleted keys that a transaction may still see."`
	Active     int    `help:"Transactions in progress."`
	Prepared   int    `help:"Prepared transactions that wait for their decision."`
	Remembered int    `help:"Commits, and ranges that ended transactions have read, that still matter to other transactions."`
}

// Metrics returns the counters.
func (s *Store) Metrics() Metrics {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := Metrics{
		Commits: s.commits.Load(), Conflicts: s.conflicts.Load(), Skews: s.skews.Load(),
		Keys: s.index.count, Active: s.active.len() + s.history.readers.len(), Remembered: len(s.recent) + s.gaps.len(),
	}
	for _, tx := range s.known {
		if tx.state.load() == statePrepared {
			m.Prepared++
		}
	}
	return m
}

// activeSet holds the open transactions, by the time of their snapshots.
type activeSet struct {
	mu    sync.Mutex // guards the list; taken after Store.mu
	list  Tx         // the ring's ends
	n     int
	begun uint64 // so far
}

func (a *activeSet) init() { a.list.before, a.list.after = &a.list, &a.list }

// begin sets a transaction's snapshot and registers the transaction, in one step. From then on the store keeps the
// versions that the transaction can see.
func (a *activeSet) begin(tx *Tx, visible *atomic.Uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !tx.historic {
		tx.snapshot = visible.Load()
	}
	a.begun++
	tx.turn = a.begun
	tx.before, tx.after = a.list.before, &a.list
	tx.before.after, a.list.before = tx, tx
	a.n++
}

func (a *activeSet) end(tx *Tx) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if tx.after == nil {
		return
	}
	tx.before.after, tx.after.before = tx.after, tx.before
	tx.before, tx.after = nil, nil
	a.n--
}

// oldest is the time before which no open or later transaction reads.
func (a *activeSet) oldest(visible *atomic.Uint64) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if first := a.list.after; first != &a.list {
		return first.snapshot
	}
	return visible.Load()
}

// snapshots returns the snapshot times of the open transactions, in order, and the time as of which the next one will
// read at least.
func (a *activeSet) snapshots(visible *atomic.Uint64) (times []uint64, next uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	times = make([]uint64, 0, a.n)
	for tx := a.list.after; tx != &a.list; tx = tx.after {
		times = append(times, tx.snapshot)
	}
	return times, visible.Load()
}

// turn is the number of transactions begun up to the oldest open one, itself included.
func (a *activeSet) turn() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if first := a.list.after; first != &a.list {
		return first.turn
	}
	return a.begun + 1
}

func (a *activeSet) started() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.begun
}

func (a *activeSet) len() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.n
}

// ServesOneNode returns true. So a node aborts the prepared transactions for which it has no vote; see [txn.Recoverer].
func (*Store) ServesOneNode() bool { return true }

package mvcc

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/txn"
)

// Errors of [Store.ReadAt]. They come wrapped: test with errors.Is.
var (
	// ErrTooOld is returned for a time whose versions may be gone. Read at a newer time, or raise Config.History.
	ErrTooOld = errors.New("mvcc: time is older than the history")
	// ErrNoHistory is returned by a store that keeps no history.
	ErrNoHistory = errors.New("mvcc: the store keeps no history: set Config.History or Config.Interval")
)

const (
	defaultHistory = 10 * time.Second
	reserveAhead   = 100 * time.Millisecond // one record of the journal covers the reads of this period
)

// history is the state behind ReadAt. Store.mu guards it.
//
// A version has two times. Its time is the moment of its installation, and orders the transactions of this store. Its
// stamp is the commit time that all stores share. Decisions arrive in any order, so stamps rise only within one key.
// No stamp exceeds the time of its version. Therefore the removal of versions by time is also safe for ReadAt.
type history struct {
	high      uint64             // later proposals and local commits are above this time
	horizon   uint64             // ReadAt rejects earlier times
	needed    uint64             // at most the horizon, and at most the time of each open reader
	reserved  uint64             // after a restart, commits are above this time ...
	reserving *groupcommit.Batch // ... once this record is durable
	undecided map[*Tx]uint64     // prepared transactions, with the earliest time at which each may commit
	decided   chan struct{}      // closed at the next decision or failure; nil if no reader waits
	readers   activeSet          // in no order
}

// init makes a history that needs no version.
func (h *history) init() {
	h.horizon, h.needed = math.MaxUint64, math.MaxUint64
	h.readers.init()
}

// startHistory begins the history after the replay.
func (s *Store) startHistory() {
	if s.cfg.History == 0 {
		return
	}
	h := &s.history
	h.high, h.horizon, h.needed, h.reserved = s.last, s.last, s.last, s.last
	h.undecided = make(map[*Tx]uint64)
	for _, tx := range s.known {
		h.undecided[tx] = 0 // the journal does not hold the proposal
	}
}

// advance moves the horizon. It moves in large steps, because the next write of each key then walks all its versions.
func (h *history) advance(now uint64, length time.Duration) {
	span := uint64(length)
	if now <= h.horizon || now-h.horizon < span+span/4 {
		return
	}
	h.horizon = now - span
	h.needed = slices.Min(append(h.readTimes(), h.horizon))
}

// readTimes returns the times of the open readers, sorted.
func (h *history) readTimes() (times []uint64) {
	h.readers.mu.Lock()
	defer h.readers.mu.Unlock()
	for tx := h.readers.list.after; tx != &h.readers.list; tx = tx.after {
		times = append(times, tx.snapshot)
	}
	slices.Sort(times)
	return times
}

func (h *history) wakeReaders() {
	if h.decided != nil {
		close(h.decided)
		h.decided = nil
	}
}

// blocking returns the prepared transactions that may commit at or below t.
func (h *history) blocking(t uint64) (prepared []*Tx) {
	for tx, earliest := range h.undecided {
		if earliest <= t {
			prepared = append(prepared, tx)
		}
	}
	return prepared
}

// awaitUndecided waits until the function undecided returns no transaction. The caller holds mu, which is free during
// the wait.
func (s *Store) awaitUndecided(ctx context.Context, undecided func() []*Tx) error {
	for left := undecided(); len(left) > 0; left = undecided() {
		if err := errors.Join(s.failure, ctx.Err()); err != nil {
			var ids []txn.ID
			for _, tx := range left[:min(len(left), 8)] {
				ids = append(ids, tx.id)
			}
			return fmt.Errorf("a prepared transaction is undecided: %q, of %d in all: %w", ids, len(left), err)
		}
		if s.history.decided == nil {
			s.history.decided = make(chan struct{})
		}
		decided := s.history.decided
		s.mu.Unlock()
		select {
		case <-decided:
		case <-ctx.Done():
		}
		s.mu.Lock()
	}
	return s.failure
}

// ReadAt returns a read-only transaction that sees exactly the commits at or below t. With one t over several stores,
// a reader sees every transaction wholly or not at all. Take t from [Store.Now]. The Node of t is ignored. End the
// transaction by Commit or Abort. It never conflicts, and its versions stay until its end.
//
// ReadAt can show the read-only anomaly, even on a Serializable store. A transaction may have read a value
// that a commit at or below t overwrote, and commit above t itself. It then precedes that commit in every serial order,
// but the reader sees only the commit. See Fekete, O'Neil and O'Neil, 2004.
// [Store.View] never shows the anomaly, because the store validates the reads of a View.
//
// ReadAt waits for the prepared transactions that may commit at or below t. With Config.Interval it also waits until t
// has surely passed. Without an Interval, a t too far ahead of Config.Clock gives [clock.ErrOffset].
//
// Other errors: [ErrNoHistory], [ErrTooOld], [clock.ErrOverflow], the error of ctx, the error that stopped the store.
func (s *Store) ReadAt(ctx context.Context, t clock.Timestamp) (*Tx, error) {
	tx := &Tx{store: s, snapshot: t.Time, readOnly: true, historic: true}
	if err := s.beginAt(ctx, tx); err != nil {
		tx.drop()
		return nil, fmt.Errorf("mvcc: read at %d: %w", t.Time, err)
	}
	return tx, nil
}

func (s *Store) beginAt(ctx context.Context, tx *Tx) error {
	switch {
	case s.cfg.History == 0:
		return ErrNoHistory
	case tx.snapshot > clock.MaxTime:
		return clock.ErrOverflow
	case ctx.Err() != nil:
		return ctx.Err()
	}
	if err := s.commitWait(ctx, tx.snapshot); err != nil {
		return err
	}
	batch, err := s.awaitDecisions(ctx, tx)
	if err != nil {
		return err
	}
	return batch.Wait(ctx)
}

// awaitDecisions registers a reader and waits until all versions at its time are installed. It returns the record that
// must be durable before the read, or nil.
func (s *Store) awaitDecisions(ctx context.Context, tx *Tx) (*groupcommit.Batch, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.closeTime(tx.snapshot); err != nil {
		return nil, err
	}
	h := &s.history
	h.readers.begin(tx, nil)
	if err := s.awaitUndecided(ctx, func() []*Tx { return h.blocking(tx.snapshot) }); err != nil {
		return nil, err
	}
	if s.visible.Load() < s.last {
		return s.log.Last(), nil
	}
	return h.reserving, nil
}

// closeTime makes sure that no further transaction gets a time at or below t. The caller holds mu.
func (s *Store) closeTime(t uint64) error {
	h := &s.history
	switch {
	case s.failure != nil:
		return s.failure
	case t < h.horizon:
		return fmt.Errorf("%w, which begins at %d", ErrTooOld, h.horizon)
	case t > h.high && s.cfg.Interval == nil:
		if _, err := s.cfg.Clock.Update(clock.Timestamp{Time: t}); err != nil {
			return err
		}
	}
	h.high = max(h.high, t)
	if s.cfg.Journal != nil && t > h.reserved {
		s.reserve(t + uint64(reserveAhead))
	}
	return nil
}

// reserve logs an empty commit at t, so that a restarted store commits above t. The caller holds mu.
func (s *Store) reserve(t uint64) {
	s.history.reserved, s.history.reserving = t, s.enqueue(logged{record: encodeCommit(t, nil)})
}

// version returns the version of a key that the transaction sees, nil if there is none.
func (tx *Tx) version(r *record) *version {
	if !tx.historic {
		return r.at(tx.snapshot)
	}
	v := r.head.Load()
	for v != nil && v.stamp > tx.snapshot {
		v = v.next.Load()
	}
	if v == nil || v.deleted {
		return nil
	}
	return v
}

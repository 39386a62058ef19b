package mvcc

import (
	"context"
	"fmt"
	"time"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/txn"
)

var _ txn.Timestamper = (*Store)(nil)

// Now returns a time for [Store.ReadAt] that is above all commits of this store so far. With Config.Interval on all
// stores, the time is above the answered commits of every store. Otherwise use the greatest Now of the stores.
// Now waits while Config.Interval is not synchronized.
func (s *Store) Now(ctx context.Context) (clock.Timestamp, error) {
	if err := s.readInterval(ctx); err != nil {
		return clock.Timestamp{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t, err := s.nextTime()
	return clock.Timestamp{Time: t}, err
}

// CommitTime returns the time of a transaction that has committed writes. Until the decision it returns zero.
func (tx *Tx) CommitTime() clock.Timestamp {
	tx.store.mu.Lock()
	defer tx.store.mu.Unlock()
	return clock.Timestamp{Time: tx.stamp}
}

// ProposeTime implements [txn.Timestamper]. A store without a history proposes no time. With Config.Interval the call
// waits until the proposal has surely passed. The greatest proposal has then passed before the coordinator decides.
// The error is txn.ErrUnknown for a transaction that is not prepared.
func (s *Store) ProposeTime(ctx context.Context, id txn.ID) (clock.Timestamp, error) {
	if s.cfg.History == 0 {
		return clock.Timestamp{}, nil
	}
	if err := s.readInterval(ctx); err != nil {
		return clock.Timestamp{}, err
	}
	t, err := s.propose(id)
	if err != nil {
		return clock.Timestamp{}, err
	}
	return clock.Timestamp{Time: t}, s.commitWait(ctx, t)
}

func (s *Store) propose(id txn.ID) (_ uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	tx := s.known[id]
	if tx == nil || tx.state.load() != statePrepared {
		return 0, fmt.Errorf("mvcc: propose a time for %q, which is not prepared: %w", id, txn.ErrUnknown)
	}
	if tx.proposal == 0 {
		if tx.proposal, err = s.nextTime(); err != nil {
			return 0, err
		}
	}
	if _, ok := s.history.undecided[tx]; !ok {
		s.history.undecided[tx] = tx.proposal
	}
	return tx.proposal, nil
}

// SetCommitTime implements [txn.Timestamper]. The error is txn.ErrContradiction if the store proposed no time or a
// later time, and [clock.ErrOverflow] for a time above clock.MaxTime.
func (s *Store) SetCommitTime(_ context.Context, id txn.ID, t clock.Timestamp) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	tx := s.known[id]
	if tx == nil || s.cfg.History == 0 {
		return nil
	}
	if t.Time > clock.MaxTime {
		return fmt.Errorf("mvcc: commit time %d of %q: %w", t.Time, id, clock.ErrOverflow)
	}
	if earliest, ok := s.history.undecided[tx]; !ok || t.Time < earliest {
		return fmt.Errorf("mvcc: commit time %d of %q follows no proposal: %w", t.Time, id, txn.ErrContradiction)
	}
	tx.stamp, s.history.high = t.Time, max(s.history.high, t.Time)
	_, _ = s.cfg.Clock.Update(t) // the decision is final even if the clock rejects its time
	return nil
}

// nextTime returns a time above all earlier times of the store. The caller has called readInterval, and holds mu.
func (s *Store) nextTime() (uint64, error) {
	var now uint64
	if s.cfg.Interval == nil {
		if now = s.cfg.Clock.Now().Time; now == 0 {
			return 0, fmt.Errorf("mvcc: the clock gave no timestamp: %w", s.cfg.Clock.Err())
		}
	}
	s.history.high = max(now, s.history.high+1, s.last+1)
	return s.history.high, nil
}

// readInterval raises the time of the store to the latest possible true time. It waits for a synchronized clock.
func (s *Store) readInterval(ctx context.Context) error {
	if s.cfg.Interval == nil {
		return nil
	}
	epoch := time.Unix(0, 0)
	now := s.cfg.Interval.Now()
	for ; !now.Earliest.After(epoch); now = s.cfg.Interval.Now() {
		if err := s.cfg.Interval.CommitWait(ctx, epoch); err != nil {
			return fmt.Errorf("mvcc: Config.Interval is not synchronized: %w", err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.history.high = max(s.history.high, uint64(now.Latest.UnixNano()))
	return nil
}

// commitWait waits until t has surely passed, if the store has an Interval.
func (s *Store) commitWait(ctx context.Context, t uint64) error {
	if s.cfg.Interval == nil || t == 0 {
		return nil
	}
	return s.cfg.Interval.CommitWait(ctx, time.Unix(0, int64(t)))
}

// awaitCommit waits until a commit is durable and its time has passed.
func (s *Store) awaitCommit(ctx context.Context, batch *groupcommit.Batch, stamp uint64) error {
	if err := awaitDurable(ctx, batch); err != nil {
		return err
	}
	if err := s.commitWait(ctx, stamp); err != nil {
		return fmt.Errorf("mvcc: commit wait: %w", errkind.Unknown(err))
	}
	return nil
}

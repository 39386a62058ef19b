package locking

import (
	"context"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/txn"
)

var _ txn.Recoverer = (*Store)(nil)

// Join returns this store's part of a transaction across nodes, and begins it at the first call. The error is
// txn.ErrUnknown if an Abort or a Close has discarded earlier work under the ID.
//
// All stores must agree on the age of a transaction, or transactions could deadlock across stores. Join therefore
// derives the age from a hash of the ID. Such a transaction is older than all local transactions. [Store.JoinAt] is fair.
func (s *Store) Join(id txn.ID) (*Tx, error) {
	return s.JoinAt(id, time.Unix(0, int64(xxhash.Sum64String(string(id))>>32)))
}

// JoinAt is Join with an age. Pass the time of the first try, the same at every store and for every retry.
func (s *Store) JoinAt(id txn.ID, born time.Time) (*Tx, error) {
	if id == "" || len(id) > MaxKeyBytes {
		return nil, fmt.Errorf("locking: ID of %d bytes is not within 1 and %d", len(id), MaxKeyBytes)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure != nil {
		return nil, s.failure
	}
	tx := s.joined[id]
	if tx == nil {
		if s.aborted.Has(id) {
			return nil, fmt.Errorf("locking: join %q: an abort or a restart has discarded its work: %w", id, txn.ErrUnknown)
		}
		tx = &Tx{store: s, id: id, born: born.UnixNano()}
		s.joined[id] = tx
	}
	if tx.err != nil { // it stays until Store.Abort, so that the rest of its work cannot commit alone
		return nil, tx.err
	}
	return tx, nil
}

// Prepare implements [txn.Participant]. It votes No with [ErrConflict] for a transaction that the Policy has aborted.
func (s *Store) Prepare(ctx context.Context, id txn.ID) (txn.Vote, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	tx := s.joined[id]
	switch {
	case s.failure != nil:
		return txn.No, s.failure
	case tx == nil || tx.decision != nil:
		return txn.No, fmt.Errorf("locking: prepare %q: %w", id, txn.ErrUnknown)
	case tx.prepared:
	case tx.err != nil:
		return txn.No, tx.err
	case len(tx.locks) > 0 && !tx.locks[len(tx.locks)-1].granted:
		return txn.No, fmt.Errorf("locking: prepare %q: its work still waits for a lock", id)
	case len(tx.writes) == 0:
		s.finish(tx, nil)
		return txn.ReadOnly, nil
	default:
		tx.prepared, tx.err = true, ErrPrepared
		promise := &record{id: id, writes: tx.writes}
		for _, r := range tx.locks {
			promise.locks = append(promise.locks, r.claim)
		}
		s.save(tx, promise)
	}
	if err := s.awaitSaved(ctx, tx); err != nil {
		return txn.No, err
	}
	return txn.Yes, nil
}

// Commit implements [txn.Participant]. The error is txn.ErrContradiction for a transaction that is not prepared.
func (s *Store) Commit(ctx context.Context, id txn.ID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	tx := s.joined[id]
	if tx == nil || s.failure != nil {
		return s.failure
	}
	if !tx.prepared {
		return fmt.Errorf("locking: commit of %q, which is not prepared: %w", id, txn.ErrContradiction)
	}
	return s.decide(ctx, tx, tx.writes)
}

// Abort implements [txn.Participant].
func (s *Store) Abort(ctx context.Context, id txn.ID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch tx := s.joined[id]; {
	case s.failure != nil:
	case tx == nil:
		s.aborted.Add(id, false) // the work may still be in flight
	case tx.prepared:
		return s.decide(ctx, tx, nil)
	default:
		s.finish(tx, nil)
	}
	return s.failure
}

// saveDiscarded keeps the next incarnation from continuing work that is aborted or open. The caller holds mu.
func (s *Store) saveDiscarded() {
	for id, tx := range s.joined {
		if !tx.prepared {
			s.aborted.Add(id, false)
		}
	}
	for _, id := range s.aborted.Save(false) {
		s.save(new(Tx), &record{id: id})
	}
}

// Prepared implements [txn.Recoverer].
func (s *Store) Prepared(context.Context) (ids []txn.ID, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, tx := range s.joined {
		if tx.prepared {
			ids = append(ids, id)
		}
	}
	return ids, s.failure
}

// decide ends a transaction durably. An abort has no writes. The caller holds mu.
func (s *Store) decide(ctx context.Context, tx *Tx, writes map[string]write) error {
	if s.cfg.Journal == nil {
		s.finish(tx, writes)
		return nil
	}
	if tx.decision == nil {
		tx.err, tx.decision = ErrEnded, &record{id: tx.id, writes: writes}
		s.save(tx, tx.decision)
	}
	return s.awaitSaved(ctx, tx)
}

// finish makes the writes visible and drops the transaction. The caller holds mu.
func (s *Store) finish(tx *Tx, writes map[string]write) {
	if len(writes) > 0 {
		s.data.apply(writes)
		s.metrics.Commits++
	} else {
		s.aborted.Add(tx.id, tx.decision != nil)
	}
	delete(s.joined, tx.id)
	s.release(tx, ErrEnded)
}

package mvcc

import (
	"context"
	"fmt"

	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/txn"
)

// commit ends a transaction that is not prepared, and returns when its writes are durable.
func (s *Store) commit(ctx context.Context, tx *Tx) error {
	if err := ctx.Err(); err != nil {
		_ = tx.Abort(ctx, tx.id)
		return err
	}
	if tx.id == "" && len(tx.writes) == 0 && tx.saw() == 0 && tx.state.load() == stateOpen {
		tx.drop() // without the lock: no other transaction depends on it
		return nil
	}
	if len(tx.writes) > 0 {
		if err := s.readInterval(ctx); err != nil {
			_ = tx.Abort(ctx, tx.id)
			return err
		}
	}
	s.lookAhead(tx)
	batch, err := s.accept(tx)
	if err != nil {
		return err
	}
	return s.awaitCommit(ctx, batch, tx.stamp)
}

// accept validates a transaction that is not prepared, and hands its writes to the journal.
func (s *Store) accept(tx *Tx) (_ *groupcommit.Batch, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if tx.state.load() != stateOpen { // perhaps since a moment ago, by the Abort of a coordinator
		return nil, ErrEnded
	}
	defer func() {
		if tx.drop(); err != nil && tx.distributed { // its Prepare votes No
			s.aborted.Add(tx.id, false)
		}
	}()
	delete(s.known, tx.id)
	if s.failure != nil {
		return nil, s.failure
	}
	if err := s.checkSize(tx); err != nil {
		return nil, err
	}
	foot, err := s.validate(tx)
	if err != nil {
		return nil, err
	}
	if len(tx.writes) == 0 {
		if foot != nil {
			s.remember(foot, 0, tx)
			s.forget(s.active.oldest(&s.visible), 0)
		}
		return nil, nil
	}
	time, err := s.install(tx, foot)
	if err != nil {
		return nil, err
	}
	s.commits.Add(1)
	if s.cfg.Journal == nil {
		s.visible.Store(time)
		return nil, nil
	}
	return s.enqueue(logged{record: encodeCommit(time, tx.writes), time: time}), nil
}

// checkSize rejects a transaction whose record the journal would reject, because an error of the journal ends the store.
func (s *Store) checkSize(tx *Tx) error {
	if s.cfg.Journal == nil {
		return nil
	}
	const each = 32 // at most for the lengths, the flag and the time of an item
	size := each + len(tx.id)
	for key, w := range tx.writes {
		size += each + len(key) + len(w.value)
	}
	if tx.id != "" { // the record of a promise has also the keys that were read
		for r := range tx.reads {
			size += each + len(r.key)
		}
		for _, span := range tx.ranges {
			size += each + len(span.from) + len(span.to)
		}
	}
	if size > s.record {
		return fmt.Errorf("%w: %d bytes, the limit is %d: write less in one transaction", ErrTooLarge, size, s.record)
	}
	return nil
}

// saw is how much a serializable transaction has read.
func (tx *Tx) saw() int { return len(tx.reads) + len(tx.ranges) }

// validate rejects a transaction if another one was first to write one of its keys. It also rejects a transaction that
// fits no serial order with the transactions that ended before. The marks that it sets on other transactions are valid
// only if it returns nil. The caller holds mu.
func (s *Store) validate(tx *Tx) (*footprint, error) {
	for key := range tx.writes {
		r := s.index.find(key)
		if r == nil {
			continue
		}
		if v := r.head.Load(); r.prepared != nil && r.prepared != tx || v != nil && v.time > tx.snapshot {
			s.conflicts.Add(1)
			return nil, fmt.Errorf("%w: %q was written by another transaction", ErrConflict, key)
		}
	}
	if s.cfg.Level == Snapshot {
		return nil, nil
	}
	foot, ok := s.antidependencies(tx)
	if !ok {
		s.skews.Add(1)
		return nil, fmt.Errorf("%w: the reads fit no serial order", ErrConflict)
	}
	return foot, nil
}

// install gives the transaction its commit time and adds its versions, which are not visible yet. The caller holds mu.
func (s *Store) install(tx *Tx, foot *footprint) (time uint64, err error) {
	if time, err = s.nextTime(); err != nil {
		return 0, err
	}
	s.last = time
	if tx.stamp == 0 {
		tx.stamp = time
	}
	s.history.advance(time, s.cfg.History)
	oldest := s.active.oldest(&s.visible)
	for key, w := range tx.writes {
		v := &version{time: time, stamp: tx.stamp, value: w.value, deleted: w.deleted}
		if foot != nil {
			v.writers = foot.asWriter(time)
			v.precedes = foot.precedes
		}
		s.put(key, v, min(oldest, s.history.needed))
	}
	s.installed.Store(time)
	s.remember(foot, time, tx)
	s.forget(oldest, len(tx.writes))
	return time, nil
}

// forget drops data that only finished transactions needed, after a commit of some writes. The caller holds mu.
func (s *Store) forget(oldest uint64, writes int) {
	s.overwritten.free(min(oldest, s.history.needed), writes+freedPerCommit)
	s.gaps.forget(oldest, s.active.turn())
	n := 0
	for n < len(s.recent) && s.recent[n].commit <= oldest {
		s.recent[n] = nil
		n++
	}
	s.recent = s.recent[n:]
	n = 0
	for n < len(s.deleted) && s.deleted[n].time <= min(oldest, s.history.needed) {
		if r := s.deleted[n].record; r.head.Load().time == s.deleted[n].time && r.prepared == nil {
			s.index.remove(r)
		}
		s.deleted[n] = tombstone{}
		n++
	}
	s.deleted = s.deleted[n:]
}

// Prepare promises that the transaction under an ID can be committed; see Tx.Prepare. The error is txn.ErrUnknown for
// an ID that was never joined or has finished.
func (s *Store) Prepare(ctx context.Context, id txn.ID) (txn.Vote, error) {
	s.mu.Lock()
	tx := s.known[id]
	switch {
	case s.failure != nil:
		defer s.mu.Unlock()
		return txn.No, s.failure
	case tx == nil:
		s.mu.Unlock()
		return txn.No, fmt.Errorf("mvcc: prepare %q: %w", id, txn.ErrUnknown)
	case tx.state.load() == statePrepared:
		batch := tx.promise
		s.mu.Unlock()
		return txn.Yes, awaitDurable(ctx, batch)
	}
	s.mu.Unlock()
	s.lookAhead(tx)
	s.mu.Lock()
	if tx.state.load() != stateOpen { // aborted meanwhile
		s.mu.Unlock()
		return txn.No, fmt.Errorf("mvcc: prepare %q: %w", id, txn.ErrUnknown)
	}
	tx.distributed = true
	if len(tx.writes) == 0 && s.cfg.History == 0 {
		s.mu.Unlock()
		if err := s.commit(ctx, tx); err != nil {
			return txn.No, err
		}
		return txn.ReadOnly, nil
	}
	err := s.checkSize(tx)
	var foot *footprint
	if err == nil {
		foot, err = s.validate(tx)
	}
	if err != nil {
		s.discard(tx)
		s.mu.Unlock()
		return txn.No, err
	}
	s.promise(tx, foot)
	if s.cfg.Journal != nil {
		tx.chunks = s.chunks.Load()
		tx.promise = s.enqueue(logged{record: encodePrepared(tx)})
	}
	batch := tx.promise
	s.mu.Unlock()
	if err := awaitDurable(ctx, batch); err != nil {
		return txn.No, err
	}
	return txn.Yes, nil
}

// promise makes a transaction a prepared one, that holds its keys. The caller holds mu.
func (s *Store) promise(tx *Tx, foot *footprint) {
	tx.state.become(statePrepared)
	tx.foot = foot
	if tx.foot == nil {
		tx.foot = &footprint{}
	}
	for key := range tx.writes {
		s.index.insert(key).prepared = tx
	}
	if len(tx.ranges) > 0 {
		s.ranged[tx] = struct{}{}
	}
	for r := range tx.reads {
		r.waiting++
	}
}

// Commit makes the writes of a prepared transaction visible. For an unknown ID it returns nil once earlier commits are
// durable, because the transaction was committed before. For a transaction that is not prepared it returns
// txn.ErrContradiction.
func (s *Store) Commit(ctx context.Context, id txn.ID) error {
	if err := s.readInterval(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	tx := s.known[id]
	switch {
	case s.failure != nil:
		defer s.mu.Unlock()
		return s.failure
	case tx == nil:
		batch := s.log.Last() // a Commit whose ctx was cancelled may have left the decision in the queue
		s.mu.Unlock()
		return awaitDurable(ctx, batch)
	case tx.state.load() != statePrepared:
		s.mu.Unlock()
		return fmt.Errorf("mvcc: commit of %q, which is not prepared: %w", id, txn.ErrContradiction)
	}
	foot := tx.foot
	if s.cfg.Level == Snapshot {
		foot = nil
	}
	time, err := s.install(tx, foot)
	if err != nil {
		s.mu.Unlock()
		return err
	}
	s.release(tx)
	s.commits.Add(1)
	var batch *groupcommit.Batch
	if s.cfg.Journal == nil {
		s.visible.Store(time)
	} else {
		batch = s.enqueue(logged{record: encodeDecided(id, time), time: time, decides: tx})
	}
	s.mu.Unlock()
	return s.awaitCommit(ctx, batch, tx.stamp)
}

// Abort ends the transaction under an ID without effect, whether or not it is prepared. For an unknown ID it returns
// nil. Afterwards [Store.Join] rejects the ID.
func (s *Store) Abort(ctx context.Context, id txn.ID) error {
	s.mu.Lock()
	tx := s.known[id]
	switch {
	case s.failure != nil:
		defer s.mu.Unlock()
		return s.failure
	case tx == nil:
		s.aborted.Add(id, false) // the work may still be in flight
		s.mu.Unlock()
		return nil
	case tx.state.load() != statePrepared:
		s.discard(tx)
		s.mu.Unlock()
		return nil
	}
	s.aborted.Add(id, true)
	s.release(tx)
	if s.cfg.Journal == nil {
		s.mu.Unlock()
		return nil
	}
	batch := s.enqueue(logged{record: encodeDecided(id, 0)})
	s.mu.Unlock()
	return awaitDurable(ctx, batch)
}

// discard aborts a transaction with an ID that is not prepared. The caller holds mu.
func (s *Store) discard(tx *Tx) {
	s.aborted.Add(tx.id, false)
	delete(s.known, tx.id)
	tx.drop()
}

// release releases the keys and reads that a prepared transaction held. The caller holds mu.
func (s *Store) release(tx *Tx) {
	for key := range tx.writes {
		r := s.index.find(key)
		if r == nil || r.prepared != tx {
			continue
		}
		r.prepared = nil
		if v := r.head.Load(); v == nil {
			s.index.remove(r) // made for the promise alone
		} else if v.deleted {
			s.deleted = append(s.deleted, tombstone{r, v.time}) // again: the promise may have kept it from being removed
		}
	}
	for r := range tx.reads {
		r.waiting--
	}
	delete(s.ranged, tx)
	delete(s.history.undecided, tx)
	s.history.wakeReaders()
	delete(s.known, tx.id)
	tx.drop()
}

// Prepared lists the transactions that wait for a decision. After a restart, ask their coordinators.
func (s *Store) Prepared(ctx context.Context) ([]txn.ID, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure != nil {
		return nil, s.failure
	}
	var ids []txn.ID
	for id, tx := range s.known {
		if tx.state.load() == statePrepared {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

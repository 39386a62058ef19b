package percolator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/txn"
)

const (
	parallelKeys = 16 // keys that one commit changes at a time; for a list beyond MaxWrites the number grows in proportion
	manyVersions = 8  // a writer of a longer row asks again which versions are needed
)

// Commit makes all writes visible at once, and ends the transaction. After [ErrUnknownOutcome] the transaction may have
// committed. After any other error it has not; [ErrConflict] asks for another try.
//
// Commit keeps its locks as long as the store answers its calls within a tenth of Config.LockTTL. It removes them
// even if ctx is done. That takes at most Config.LockTTL after the end of ctx.
func (tx *Tx) Commit(ctx context.Context) error {
	if err := tx.check(""); err != nil {
		return err
	}
	tx.Abort() // the snapshot is no longer needed
	if len(tx.writes) == 0 {
		return nil
	}
	db, keys := tx.db, slices.Sorted(maps.Keys(tx.writes))
	d := decision{start: tx.start, secondaries: keys[1:]}
	// The primary comes first. A secondary lock without a primary lock or a decision is then surely aborted.
	err := tx.prewrite(ctx, keys[0], keys[0])
	if errors.Is(err, ErrConflict) {
		return err
	}
	if err == nil {
		d.commit, err = tx.prepare(ctx, keys[0], d.secondaries)
	}
	if err == nil {
		d.lease = newLease(db.cfg.LockTTL)
		if err = db.commitPrimary(ctx, keys[0], d); errors.Is(err, ErrUnknownOutcome) {
			return err
		}
	}
	// The outcome is fixed. If the cleanup fails, the next reader of each key completes it.
	cleanup, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	limit := time.AfterFunc(db.cfg.LockTTL, cancel)
	defer limit.Stop()
	answered := func() {
		if ctx.Err() == nil {
			limit.Reset(db.cfg.LockTTL)
		}
	}
	const failed = "percolator: cannot remove the locks of a transaction, so the next readers of its keys must do that"
	if err != nil {
		db.report(failed, eachKey(keys, answered, func(key string) error {
			return db.withRow(cleanup, key, func(r *row) bool { return r.rollBack(tx.start) })
		}))
		return notCommitted(err)
	}
	db.report(failed, db.commitSecondaries(cleanup, keys[0], d, answered))
	db.commits.Add(1)
	return nil
}

// prepare locks the secondaries, gets the commit time, and validates the reads. Meanwhile it renews the lock of the primary.
func (tx *Tx) prepare(ctx context.Context, primary string, secondaries []string) (commit uint64, err error) {
	answered, stop := tx.renewLock(ctx, primary)
	defer stop()
	if err := eachKey(secondaries, answered, func(key string) error { return tx.prewrite(ctx, key, primary) }); err != nil {
		return 0, err
	}
	if commit, err = tx.db.readers.nextTime(ctx); err != nil { // every reader with a later time meets the locks
		return 0, err
	}
	answered()
	return commit, tx.validateReads(ctx, answered)
}

// renewLock renews the lease of the primary until stop; other clients judge all locks by that lease. Each renewal
// needs a new call of answered. Otherwise a commit that hangs in one call would block its keys forever.
func (tx *Tx) renewLock(ctx context.Context, primary string) (answered, stop func()) {
	ttl, progress, ended := tx.db.cfg.LockTTL, make(chan struct{}, 1), make(chan struct{})
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(ttl/4, func() { // most commits end earlier, and need no goroutine
		defer close(ended)
		for ctx.Err() == nil {
			select {
			case <-progress:
			case <-ctx.Done():
				return
			}
			_ = tx.db.withRow(ctx, primary, func(r *row) bool { // commitPrimary finds out if the lock is lost
				if r.lock.start == tx.start {
					r.lock.lease = newLease(ttl)
				}
				return r.lock.start == tx.start
			})
			_ = backoff.Sleep(ctx, ttl/4)
		}
	})
	answered = func() {
		select {
		case progress <- struct{}{}:
		default:
		}
	}
	return answered, func() {
		if cancel(); !timer.Stop() {
			<-ended
		}
	}
}

// abortedError hides an unknown outcome of the store or the oracle, because the outcome of the transaction is known.
type abortedError struct{ cause error }

func notCommitted(cause error) error { return abortedError{errkind.HideUnknown(cause)} }

func (e abortedError) Error() string        { return "not committed: " + e.cause.Error() }
func (e abortedError) Unwrap() error        { return e.cause }
func (e abortedError) Is(target error) bool { return target == txn.ErrAborted }

// eachKey calls f for several keys at a time, and answered after each success. The function answered may be nil.
func eachKey(keys []string, answered func(), f func(key string) error) error {
	one := func(key string) error {
		err := f(key)
		if err == nil && answered != nil {
			answered()
		}
		return err
	}
	if len(keys) == 1 {
		return one(keys[0])
	}
	var group errgroup.Group
	group.SetLimit(max(parallelKeys, len(keys)*parallelKeys/MaxWrites))
	for _, key := range keys {
		group.Go(func() error { return one(key) })
	}
	return group.Wait()
}

// prewrite locks one key. It also removes unneeded versions, and the decisions that crashed clients left in the row.
func (tx *Tx) prewrite(ctx context.Context, key, primary string) error {
	db := tx.db
	var held lock
	var rejection string
	var orphans []decision
	var crowded bool
	err := db.withRow(ctx, key, func(r *row) bool {
		held, rejection = r.lock, ""
		orphans = slices.DeleteFunc(slices.Clone(r.decisions), func(d decision) bool { return !d.lease.expired() })
		r.trim(db.readers.needed.Load())
		r.lock = lock{tx.start, primary, newLease(db.cfg.LockTTL), tx.writes[key]}
		crowded = len(r.versions) > 0 && len(r.versions)%manyVersions == 0
		switch {
		case r.writtenSince(tx.start):
			rejection = "was written by another transaction"
		case r.rolledBack >= tx.start:
			rejection = "has the mark of a rollback"
		case r.size()+MaxWrites*(MaxKeyBytes+3) > MaxRowBytes: // the decision must fit too
			rejection, crowded = "has reached MaxRowBytes with versions that readers need", true
		}
		return rejection == "" && held.start == 0
	})
	if err != nil {
		return err
	}
	// If this housekeeping fails, the next writer repeats it.
	for _, d := range orphans {
		_ = db.commitSecondaries(ctx, key, d, nil)
	}
	if crowded {
		db.readers.refreshIfAlone(ctx)
	}
	if rejection != "" {
		return fmt.Errorf("%w: %q %s", ErrConflict, key, rejection)
	}
	if held.start == 0 {
		return nil
	}
	if err := db.resolve(ctx, key, held); err != nil {
		return err
	}
	return tx.prewrite(ctx, key, primary)
}

// validateReads runs after the commit time is assigned. Every writer with an earlier commit time has then left a lock or
// a version. Without either, the reads are still true at the commit time.
func (tx *Tx) validateReads(ctx context.Context, answered func()) error {
	if len(tx.reads) == 0 {
		return nil
	}
	for key := range tx.writes {
		delete(tx.reads, key)
	}
	return eachKey(slices.Collect(maps.Keys(tx.reads)), answered, func(key string) error {
		changed := false
		err := tx.db.withRow(ctx, key, func(r *row) bool {
			changed = r.lock.start != 0 || r.writtenSince(tx.start)
			return false
		})
		if changed {
			return fmt.Errorf("%w: %q has changed since it was read", ErrConflict, key)
		}
		return err
	})
}

// commitPrimary decides the transaction by one Swap.
func (db *DB) commitPrimary(ctx context.Context, primary string, d decision) error {
	sent := false
	err := db.withRow(ctx, primary, func(r *row) bool {
		if sent = r.commit(d.start, d.commit); sent && len(d.secondaries) > 0 {
			r.decisions = append(r.decisions, d)
		}
		return sent
	})
	switch {
	case err != nil && sent:
		return fmt.Errorf("percolator: commit of %q: %w", primary, errkind.Unknown(err))
	case err != nil:
		return notCommitted(err)
	case !sent:
		return fmt.Errorf("%w: another client rolled the transaction back after Config.LockTTL, %v", ErrConflict, db.cfg.LockTTL)
	}
	return nil
}

// commitSecondaries commits the remaining locks of a decision, and then removes the decision. Any client may repeat it.
func (db *DB) commitSecondaries(ctx context.Context, primary string, d decision, answered func()) error {
	if len(d.secondaries) == 0 {
		return nil
	}
	err := eachKey(d.secondaries, answered, func(key string) error {
		return db.withRow(ctx, key, func(r *row) bool { return r.commit(d.start, d.commit) })
	})
	if err != nil {
		return err
	}
	return db.withRow(ctx, primary, func(r *row) bool {
		before := len(r.decisions)
		r.decisions = slices.DeleteFunc(r.decisions, func(other decision) bool { return other.start == d.start })
		return len(r.decisions) < before
	})
}

// resolve ends the lock of another transaction as its primary says. It returns ErrConflict while that transaction runs.
func (db *DB) resolve(ctx context.Context, key string, held lock) error {
	var running bool
	var commit uint64
	err := db.withRow(ctx, held.primary, func(r *row) bool {
		locked := r.lock.start == held.start
		running, commit = locked && !r.lock.lease.expired(), r.commitTime(held.start)
		return locked && !running && r.rollBack(held.start)
	})
	if err != nil {
		return err
	}
	if running {
		return fmt.Errorf("%w: %q is locked by another transaction", ErrConflict, key)
	}
	db.resolved.Add(1)
	return db.withRow(ctx, key, func(r *row) bool {
		if commit != 0 {
			return r.commit(held.start, commit)
		}
		return r.lock.start == held.start && r.rollBack(held.start) // a finished commit has left no lock
	})
}

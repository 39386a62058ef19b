package mvcc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/txn"
)

// An Update that gives up while a prepared transaction holds its key says that nothing happened, and what was in the way.
func TestUpdateThatGivesUpTellsTheConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(Config{})
		require.NoError(t, err)
		defer s.Close()
		prepare(t, s, "p", func(tx *Tx) { require.NoError(t, tx.Put("k", nil)) })
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		err = s.Update(short, func(tx *Tx) error { return tx.Put("k", nil) })
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, err, ErrConflict)
		require.ErrorContains(t, err, `"k"`)
	})
}

// The same while the rival's commit waits for a slow journal: the outcome of the rival is open, not that of the Update.
func TestUpdateThatGivesUpBehindASlowJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := &fakes.GatedJournal{Gate: make(chan error)}
		s, err := Open(Config{Journal: j})
		require.NoError(t, err)
		rival := make(chan error, 1)
		go func() { rival <- s.Update(ctx, func(tx *Tx) error { return tx.Put("k", nil) }) }()
		synctest.Wait()
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		err = s.Update(short, func(tx *Tx) error { return tx.Put("k", nil) })
		close(j.Gate)
		require.NoError(t, <-rival)
		require.NoError(t, s.Close())
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, err, txn.ErrAborted)
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
	})
}

// atErr is a context that calls f when it is asked whether it has ended.
type atErr struct {
	context.Context
	f func()
}

func (c atErr) Err() error { c.f(); return nil }

// When Abort has returned, a Commit that was in progress beside it has no effect any more.
func TestCommitBesideAnAbort(t *testing.T) {
	s := open(t, Config{})
	tx, err := s.Join("t")
	require.NoError(t, err)
	require.NoError(t, tx.Put("k", nil))
	err = tx.Commit(atErr{ctx, func() { require.NoError(t, s.Abort(ctx, "t")) }}, "t")
	require.ErrorIs(t, err, ErrEnded)
	_, ok := s.Get("k")
	require.False(t, ok)
}

// Write skew (Berenson et al., 1995, A5B) through a range, where the loop over the range commits or prepares.
func TestWriteSkewWithinTheLoopOverScan(t *testing.T) {
	s := open(t, Config{})
	put(t, s, "duty/b", "on", "duty/d", "on", "other", "")
	leave := func(id txn.ID, key string, end func(tx *Tx) error) (err error) {
		tx, err := s.Join(id)
		require.NoError(t, err)
		rounds := 0
		for range tx.Scan("duty/", "duty0") {
			rounds++
			if rounds == 2 {
				require.NoError(t, tx.Put(key, []byte("off")))
				err = end(tx)
			}
		}
		require.Equal(t, 2, rounds, "the loop ends with the transaction")
		return err
	}
	first, err := s.Join("first")
	require.NoError(t, err)
	for range first.Scan("duty/", "duty0") {
	}
	require.NoError(t, first.Put("duty/c", []byte("off")))
	require.NoError(t, leave("second", "duty/a", func(tx *Tx) error { return tx.Commit(ctx, "second") }))
	require.ErrorIs(t, first.Commit(ctx, "first"), ErrConflict)
	require.NoError(t, leave("third", "duty/a", func(tx *Tx) error { _, err := tx.Prepare(ctx, "third"); return err }))
	last := s.Begin()
	require.NoError(t, last.Put("duty/aa", nil))
	require.ErrorIs(t, last.Commit(ctx, ""), ErrConflict, "a promise holds the range that was read")
}

package mvcc

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/txn"
)

// checkpointBefore makes a checkpoint begin while the record of a call waits for the journal. The store must be on a
// Tape whose syncs take time.
func checkpointBefore(t *testing.T, s *Store, call func() error) {
	t.Helper()
	done := make(chan error, 2)
	go func() { done <- s.Update(ctx, func(tx *Tx) error { return tx.Put("other", nil) }) }()
	synctest.Wait()
	go func() { done <- call() }()
	synctest.Wait()
	s.mu.Lock()
	s.growth.Bytes = math.MaxInt32
	s.mu.Unlock()
	require.NoError(t, errors.Join(<-done, <-done))
}

// A journal may keep more than it is asked to, from anywhere: its files end where they are full. A key that was deleted
// while a checkpoint was written does not come back, wherever the journal begins after the next one.
func TestDeletionDuringACheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := &fakes.Tape{Sync: time.Millisecond}
		s := open(t, Config{Journal: j})
		put(t, s, "k", "old")
		checkpointBefore(t, s, func() error { return s.Update(ctx, func(tx *Tx) error { return tx.Delete("k") }) })
		time.Sleep(time.Second)
		checkpointBefore(t, s, func() error { return nil })
		time.Sleep(time.Second)
		require.NoError(t, s.Close())
		require.Equal(t, 2, j.Keeps)
		for from := range j.First + 1 {
			again, err := Open(Config{Journal: j.From(from)})
			require.NoError(t, err)
			_, ok := again.Get("k")
			require.NoError(t, again.Close())
			require.False(t, ok, "the journal begins at record %d of %d", from, len(j.Records))
		}
	})
}

// The state is written again only when as much has been committed since, however small its keys and values are.
func TestCheckpointsOfSmallEntriesAreRare(t *testing.T) {
	j := &tape{records: new([][]byte), kept: new([]int)}
	s := open(t, Config{Journal: j, CheckpointBytes: 1000})
	for i := range 1000 {
		put(t, s, fmt.Sprint(i), "")
	}
	require.NoError(t, s.Close())
	require.Less(t, len(*j.kept)/2, 50)
}

// A store whose journal was closed before it says of nothing that it is durable.
func TestJournalClosedBeforeTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := &fakes.GatedJournal{Gate: make(chan error)}
		s, err := Open(Config{Journal: j})
		require.NoError(t, err)
		prepared := make(chan error, 1)
		tx, err := s.Join("p")
		require.NoError(t, err)
		require.NoError(t, tx.Put("k", []byte("1")))
		go func() { _, err := s.Prepare(ctx, "p"); prepared <- err }()
		j.Gate <- nil
		require.NoError(t, <-prepared)
		responses := make(chan error, 2)
		for range 2 { // the second one asks again, and waits behind the first
			go func() { responses <- s.Commit(ctx, txn.ID("p")) }()
			synctest.Wait()
		}
		j.Gate <- fmt.Errorf("journal: %w", coterie.ErrClosed)
		for range 2 {
			require.ErrorIs(t, <-responses, coterie.ErrClosed)
		}
		require.ErrorIs(t, s.Close(), coterie.ErrClosed, "the commit is not durable")
	})
}

// A transaction that does not fit into a record is rejected alone. The same holds for a promise. A checkpoint writes a large
// value in a record of its own.
func TestTransactionOverTheRecordLimit(t *testing.T) {
	j := &tape{records: new([][]byte), kept: new([]int)}
	s := open(t, Config{Journal: j, CheckpointBytes: 1})
	s.record = 300 << 10
	put(t, s, "small", string(make([]byte, 200<<10)))
	large := make([]byte, s.record)
	require.ErrorIs(t, s.Update(ctx, func(tx *Tx) error { return tx.Put("k", large) }), ErrTooLarge)
	tx, err := s.Join("t")
	require.NoError(t, err)
	require.NoError(t, tx.Put("k", large))
	vote, err := s.Prepare(ctx, "t")
	require.Equal(t, txn.No, vote)
	require.ErrorIs(t, err, ErrTooLarge)
	put(t, s, "t", string(large[:s.record-100]))
	put(t, s, "a", "1")
	require.NoError(t, s.Close())
	require.NotEmpty(t, *j.kept)
	for _, r := range *j.records {
		require.LessOrEqual(t, len(r), s.record)
	}
}

// A journal may begin after a promise, and before a checkpoint that still has a key which the transaction deletes.
func TestPreparedDeletionOutlastsItsPromise(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			j := &fakes.Tape{Sync: time.Millisecond}
			s := open(t, Config{Journal: j})
			checkpoint := func() {
				checkpointBefore(t, s, func() error { return nil })
				time.Sleep(time.Second)
			}
			put(t, s, "k", "old")
			prepare(t, s, "p", func(tx *Tx) { require.NoError(t, errors.Join(tx.Delete("k"), tx.Put("new", []byte("1")))) })
			checkpoint()
			if restarts {
				require.NoError(t, s.Close())
				s = open(t, Config{Journal: j})
			}
			require.NoError(t, s.Commit(ctx, "p"))
			checkpoint()
			require.NoError(t, s.Close())
			require.Equal(t, 2, j.Keeps)
			for from := range j.First + 1 {
				again := open(t, Config{Journal: j.From(from)})
				_, old := again.Get("k")
				_, added := again.Get("new")
				require.True(t, !old && added, "the journal begins at record %d", from)
			}
		})
	}
}

package mvcc

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/txn"
)

// onTape returns a store whose journal's goroutine is the test, and a function that runs another one beside it until all
// that waits is written.
func onTape(t *testing.T) (*Store, *tape, func(f func() error)) {
	t.Helper()
	j := &tape{records: new([][]byte), kept: new([]int)}
	s, err := Open(Config{})
	require.NoError(t, err)
	s.cfg.Journal = j
	return s, j, func(f func() error) {
		t.Helper()
		done := make(chan error, 1)
		go func() { done <- f() }()
		synctest.Wait()
		for s.flush() {
		}
		require.NoError(t, <-done)
	}
}

// A journal may keep more than it is asked to, from anywhere: its files end where they are full. A key that was deleted
// while a checkpoint was written does not come back, wherever the journal begins after the next one.
func TestDeletionDuringACheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, j, does := onTape(t)
		does(func() error { return s.Update(ctx, func(tx *Tx) error { return tx.Put("k", []byte("old")) }) })
		deleted := make(chan error, 1)
		go func() { deleted <- s.Update(ctx, func(tx *Tx) error { return tx.Delete("k") }) }()
		synctest.Wait()
		s.checkpoint()
		require.NoError(t, <-deleted)
		does(func() error { return s.Update(ctx, func(tx *Tx) error { return tx.Put("other", nil) }) })
		s.checkpoint()
		records := *j.records
		for from := range j.keptAt(len(records)) + 1 {
			again, err := Open(Config{Journal: &tape{records: new(records[from:]), kept: new([]int)}})
			require.NoError(t, err)
			_, ok := again.Get("k")
			require.NoError(t, again.Close())
			require.False(t, ok, "the journal begins at record %d of %d", from, len(records))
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

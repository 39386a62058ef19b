package mvcc

import (
	"context"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
)

// prepare joins a transaction, lets it work and prepares it.
func prepare(t *testing.T, s *Store, id txn.ID, work func(tx *Tx)) {
	t.Helper()
	tx, err := s.Join(id)
	require.NoError(t, err)
	work(tx)
	vote, err := s.Prepare(ctx, id)
	require.NoError(t, err)
	require.Equal(t, txn.Yes, vote)
}

// Nobody overwrites what a prepared transaction has read, or has looked for in vain, before its decision.
func TestPreparedHoldsWhatItHasRead(t *testing.T) {
	for _, restart := range []bool{false, true} {
		journal := new(host.MemoryJournal)
		s := open(t, Config{Journal: journal})
		put(t, s, "x", "0", "y", "0")
		prepare(t, s, "p", func(tx *Tx) {
			require.Equal(t, "0", get(tx, "x"))
			require.Equal(t, "-", get(tx, "new"))
			require.NoError(t, tx.Put("y", []byte("p")))
		})
		if restart {
			require.NoError(t, s.Close())
			s = open(t, Config{Journal: journal})
		}
		for _, key := range []string{"x", "new"} {
			other := s.Begin()
			require.NoError(t, other.Put(key, []byte("u")))
			require.ErrorIs(t, other.Commit(ctx, ""), ErrConflict, "restart: %v", restart)
		}
		short, cancel := context.WithTimeout(ctx, 10*time.Second)
		require.NoError(t, s.View(short, func(tx *Tx) error {
			require.Equal(t, "00", get(tx, "x")+get(tx, "y"))
			return nil
		}), "a reader waits for nobody")
		cancel()
		require.NoError(t, s.Commit(ctx, "p"))
		put(t, s, "x", "u", "new", "u")
		reader := s.Begin()
		require.Equal(t, "upu", get(reader, "x")+get(reader, "y")+get(reader, "new"))
		require.NoError(t, reader.Commit(ctx, ""))
	}
}

// A checkpoint that begins while a decision waits for the journal keeps the promise that it decides.
func TestCheckpointBetweenPromiseAndDecision(t *testing.T) {
	for _, commit := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			j := &fakes.Tape{Sync: time.Millisecond}
			s := open(t, Config{Journal: j})
			put(t, s, "k", "old")
			prepare(t, s, "p", func(tx *Tx) { require.NoError(t, tx.Put("k", []byte("new"))) })
			want, decide := "old", s.Abort
			if commit {
				want, decide = "new", s.Commit
			}
			checkpointBefore(t, s, func() error { return decide(ctx, "p") })
			require.NoError(t, s.Close())

			require.Positive(t, j.First, "something is forgotten")
			again, err := Open(Config{Journal: j.From(j.First)})
			require.NoError(t, err)
			v, _ := again.Get("k")
			require.Equal(t, want, string(v))
			ids, err := again.Prepared(ctx)
			require.NoError(t, err)
			require.Empty(t, ids)
			require.NoError(t, again.Close())
		})
	}
}

// A Commit whose ctx ended is tried again: nil means that the decision is durable.
func TestCommitAgainWaitsForTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := &fakes.GatedJournal{Gate: make(chan error)}
		s, err := Open(Config{Journal: j})
		require.NoError(t, err)
		tx, err := s.Join("p")
		require.NoError(t, err)
		require.NoError(t, tx.Put("k", []byte("1")))
		prepared := make(chan error, 1)
		go func() { _, err := s.Prepare(ctx, "p"); prepared <- err }()
		j.Gate <- nil
		require.NoError(t, <-prepared)

		short, cancel := context.WithCancel(ctx)
		first := make(chan error, 1)
		go func() { first <- s.Commit(short, "p") }()
		synctest.Wait()
		cancel()
		require.ErrorIs(t, <-first, coterie.ErrUnknownOutcome)
		second := make(chan error, 1)
		go func() { second <- s.Commit(ctx, "p") }()
		synctest.Wait()
		require.Empty(t, second, "nothing is durable yet")
		j.Gate <- nil
		require.NoError(t, <-second)
		v, _ := s.Get("k")
		require.Equal(t, "1", string(v))
		require.NoError(t, s.Close())
	})
}

// Reading alone fills no memory: what a reader saw matters to those that were in progress when it ended.
func TestReadersAreForgottenWithoutWrites(t *testing.T) {
	s := open(t, Config{})
	put(t, s, "k", "v")
	view := func() { require.NoError(t, s.View(ctx, func(tx *Tx) error { tx.Get("k"); return nil })) }
	for range 1000 {
		view()
	}
	require.LessOrEqual(t, s.Metrics().Remembered, 2)
	old := s.Begin()
	view()
	young := s.Begin()
	view()
	require.NoError(t, old.Commit(ctx, ""))
	view()
	require.LessOrEqual(t, s.Metrics().Remembered, 4)
	require.NoError(t, young.Commit(ctx, ""))
	view()
	require.LessOrEqual(t, s.Metrics().Remembered, 2)
}

// A function that panics ends its transaction, or what it could see would be kept forever.
func TestPanicEndsTheTransaction(t *testing.T) {
	s := open(t, Config{})
	for _, run := range []func(context.Context, func(*Tx) error) error{s.Update, s.View} {
		require.PanicsWithValue(t, "oh", func() { _ = run(ctx, func(*Tx) error { panic("oh") }) })
	}
	require.Zero(t, s.Metrics().Active)
}

// A coordinator may abort a transaction whose work is still being done.
func TestAbortDuringTheWork(t *testing.T) {
	s := open(t, Config{})
	tx, err := s.Join("t")
	require.NoError(t, err)
	var work sync.WaitGroup
	work.Go(func() {
		for tx.Put("k", nil) == nil {
			tx.Get("k")
		}
	})
	require.NoError(t, s.Abort(ctx, "t"))
	work.Wait()
	require.ErrorIs(t, tx.Put("k", nil), ErrEnded)
	vote, err := s.Prepare(ctx, "t")
	require.Equal(t, txn.No, vote)
	require.ErrorIs(t, err, txn.ErrUnknown)
}

// A transaction whose work has two parts, between which the store is restarted, does not commit the second part alone.
func TestRestartWithinTheWork(t *testing.T) {
	journal := new(host.MemoryJournal)
	s := open(t, Config{Journal: journal})
	tx, err := s.Join("t")
	require.NoError(t, err)
	require.NoError(t, tx.Put("debit", nil))
	prepare(t, s, "prepared", func(tx *Tx) { require.NoError(t, tx.Put("k", nil)) })
	for range 2 { // the transaction may take longer than the next incarnation of the store
		require.NoError(t, s.Close())
		s = open(t, Config{Journal: journal})
		s.mu.Lock()
		s.growth.Bytes = math.MaxInt32 // a checkpoint is due
		s.mu.Unlock()
		put(t, s, "other", "")
	}
	_, err = s.Join("t")
	require.ErrorIs(t, err, txn.ErrUnknown)
	vote, err := s.Prepare(ctx, "t")
	require.Equal(t, txn.No, vote)
	require.ErrorIs(t, err, txn.ErrUnknown)
	require.NoError(t, s.Abort(ctx, "t"))
	require.NoError(t, s.Commit(ctx, "prepared"))
}

package locking

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
)

func TestViewReadsAndAScanStopsWithItsLoop(t *testing.T) {
	s := open(t, Config{})
	require.NoError(t, s.Update(ctx, func(tx *Tx) error { return errors.Join(put(tx, "a"), put(tx, "b")) }))
	require.NoError(t, s.View(ctx, func(tx *Tx) error {
		entries, err := tx.Scan(ctx, "", "")
		require.NoError(t, err)
		var first string
		for first = range entries {
			break
		}
		require.Equal(t, "a", first)
		return read(tx, "b")
	}))
}

func TestScanOfAnEmptyStoreEnds(t *testing.T) {
	entries, err := open(t, Config{}).Begin().Scan(ctx, "", "")
	require.NoError(t, err)
	require.Empty(t, maps.Collect(entries))
}

func TestLocksCountTowardsTheLimitOfATransaction(t *testing.T) {
	tx := open(t, Config{}).Begin()
	require.NoError(t, tx.Put(ctx, "k", make([]byte, MaxTxBytes-2500)))
	key := func(i int) string { return fmt.Sprintf("%01000d", i) }
	require.NoError(t, errors.Join(read(tx, key(1)), read(tx, key(2))))
	require.ErrorIs(t, read(tx, key(3)), coterie.ErrTooLarge)
}

func TestJoinRejectsAnEmptyOrLongID(t *testing.T) {
	s := open(t, Config{})
	for _, id := range []string{"", strings.Repeat("i", MaxKeyBytes+1)} {
		_, err := s.Join(txn.ID(id))
		require.ErrorContains(t, err, "is not within 1 and")
	}
}

func TestRetryUnderWaitDieWaitsForTheWinner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, Config{Policy: WaitDie})
		old, young := s.Begin(), s.Begin()
		require.NoError(t, put(old, "k"))
		require.ErrorIs(t, put(young, "k"), ErrConflict)
		retried := last(young, func(tx *Tx, key string) error { return errors.Join(tx.Retry(ctx), put(tx, key)) }, "k")
		require.Empty(t, retried)
		require.NoError(t, errors.Join(old.Commit(ctx), <-retried))
	})
}

func TestNoValueHasSpareCapacity(t *testing.T) {
	check := func(tx *Tx) error { //nolint:unparam // Update and View take this type
		value, _, err := tx.Get(ctx, "k")
		require.NoError(t, err)
		habittest.Append(t, value)
		entries, err := tx.Scan(ctx, "", "")
		require.NoError(t, err)
		habittest.Append(t, maps.Collect(entries)["k"])
		return nil
	}
	cfg := Config{Journal: new(host.MemoryJournal)}
	s := open(t, cfg)
	require.NoError(t, s.Update(ctx, func(tx *Tx) error {
		return errors.Join(tx.Put(ctx, "k", habittest.Roomy("v")), check(tx))
	}))
	require.NoError(t, s.View(ctx, check))
	require.NoError(t, s.Close())
	require.NoError(t, open(t, cfg).View(ctx, check))
}

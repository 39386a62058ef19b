package mvcc

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/transport/host"
)

func TestLoserOfAConflictAppendsToItsOwnCopy(t *testing.T) {
	s := open(t, Config{})
	add := func(tx *Tx, item string) error {
		value, _ := tx.Get("k")
		return tx.Put("k", append(value, item...))
	}
	require.NoError(t, s.Update(ctx, func(tx *Tx) error { return add(tx, "a") }))
	first, second := s.Begin(), s.Begin()
	require.NoError(t, add(first, "b"))
	require.NoError(t, first.Commit(ctx, ""))
	require.NoError(t, add(second, "c"))
	require.ErrorIs(t, second.Commit(ctx, ""), ErrConflict)
	require.Equal(t, map[string]string{"k": "ab"}, contents(t, s))
}

func TestNoValueHasSpareCapacity(t *testing.T) {
	check := func(tx *Tx) error { //nolint:unparam // Update and View take this type
		for key, scanned := range tx.Scan("", "") {
			value, _ := tx.Get(key)
			habittest.Append(t, value)
			habittest.Append(t, scanned)
		}
		return nil
	}
	cfg := Config{Journal: new(host.MemoryJournal), History: time.Minute}
	s := open(t, cfg)
	var dumps []io.Reader
	var through uint64
	for _, key := range []string{"in the full backup", "in the incremental backup"} {
		require.NoError(t, s.Update(ctx, func(tx *Tx) error {
			require.NoError(t, tx.Put(key, habittest.Roomy("v")))
			return check(tx)
		}))
		view, err := s.Freeze(ctx)
		require.NoError(t, err)
		var b bytes.Buffer
		through, err = view.Write(ctx, through, &b)
		require.NoError(t, err)
		require.NoError(t, view.Close())
		dumps = append(dumps, &b)
	}
	now, err := s.Now(ctx)
	require.NoError(t, err)
	reader, err := s.ReadAt(ctx, now)
	require.NoError(t, err)
	require.NoError(t, check(reader))
	require.NoError(t, s.Close())

	restored := open(t, Config{})
	require.NoError(t, restored.Restore(ctx, io.MultiReader(dumps...), 0))
	for _, s := range []*Store{open(t, cfg), restored} {
		require.Len(t, contents(t, s), 2)
		require.NoError(t, s.View(ctx, check))
	}
}

package saga_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn/saga"
)

// bookings is a saga.ResultStore whose transaction is a copy of its table.
type bookings map[string][]byte

func (b bookings) Insert(_ context.Context, key string) (bool, error) {
	if _, there := b[key]; there {
		return false, nil
	}
	b[key] = nil
	return true, nil
}

func (b bookings) SetResult(_ context.Context, key string, result []byte) error {
	b[key] = result
	return nil
}

func (b bookings) Result(_ context.Context, key string) ([]byte, error) { return b[key], nil }

// A step that is repeated returns what its first call returned. One that comes after its compensation does not happen.
func TestOnceResult(t *testing.T) {
	ctx := t.Context()
	table := bookings{}
	number := byte('0')
	book := func(context.Context) ([]byte, error) { number++; return []byte{number}, nil }
	for range 2 {
		got, err := saga.OnceResult(ctx, table, saga.Call{Saga: "s", Step: "book"}, book)
		require.NoError(t, err)
		require.Equal(t, "1", string(got))
	}
	undone := saga.Call{Saga: "late", Step: "book", Undo: true}
	require.NoError(t, saga.Once(ctx, table, undone, func(context.Context) error { panic("nothing to undo") }))
	undone.Undo = false
	got, err := saga.OnceResult(ctx, table, undone, book)
	require.NoError(t, err)
	require.Empty(t, got)
	full := errors.New("full")
	_, err = saga.OnceResult(ctx, table, saga.Call{Saga: "s", Step: "other"}, func(context.Context) ([]byte, error) { return nil, full })
	require.ErrorIs(t, err, full)
	require.Equal(t, byte('1'), number)
}

// An ID that was forgotten and begun again stands twice in the journal. An engine that remembers more sagas must still start.
func TestLargerRetain(t *testing.T) {
	journal := &host.MemoryJournal{}
	done := 0
	cfg := saga.Config{Journal: journal, Retain: 2, Definitions: []saga.Definition{{Name: "d", Steps: []saga.Step{
		{Name: "a", Do: func(context.Context, saga.Call) ([]byte, error) { done++; return nil, nil }},
	}}}}
	e, err := saga.Start(cfg)
	require.NoError(t, err)
	for range 2 {
		for _, id := range []string{"1", "2", "3", "4"} {
			require.NoError(t, e.Run(t.Context(), "d", id, nil))
		}
	}
	require.Equal(t, 8, done)
	require.NoError(t, e.Close())
	cfg.Retain = 100
	e, err = saga.Start(cfg)
	require.NoError(t, err)
	for _, id := range []string{"1", "2", "3", "4"} {
		require.NoError(t, e.Run(t.Context(), "d", id, nil))
	}
	require.Equal(t, 8, done, "all four are remembered")
	require.NoError(t, e.Close())
}

func TestStepsShareNoSpareCapacity(t *testing.T) {
	var last saga.Call
	do := func(ctx context.Context, call saga.Call) ([]byte, error) {
		last = call
		return habittest.Roomy("result"), ctx.Err()
	}
	d := saga.Definition{Name: "d", Steps: []saga.Step{{Name: "a", Do: do}, {Name: "b", Do: do}}}
	inBubble(t, saga.Config{Definitions: []saga.Definition{d}}, func(t *testing.T, e *saga.Engine) {
		require.NoError(t, e.Run(t.Context(), "d", "1", habittest.Roomy("input")))
	})
	habittest.Append(t, last.Input)
	habittest.Append(t, last.Results["a"])

	table := bookings{}
	book := func(ctx context.Context) ([]byte, error) { return do(ctx, last) }
	_, err := saga.OnceResult(t.Context(), table, last, book)
	require.NoError(t, err)
	repeated, err := saga.OnceResult(t.Context(), table, last, book)
	require.NoError(t, err)
	habittest.Append(t, repeated)
}

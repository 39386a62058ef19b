package cache

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/transport/host"
)

func TestValuesHaveNoSpareCapacity(t *testing.T) {
	c, err := New(Config[string, []byte]{
		MaxEntries: 10,
		Load:       func(context.Context, string) ([]byte, error) { return habittest.Roomy("loaded"), nil },
	})
	require.NoError(t, err)
	defer c.Close()
	require.NoError(t, c.Set(t.Context(), "set", habittest.Roomy("set")))
	for _, key := range []string{"set", "loaded", "loaded"} {
		value, err := c.Get(t.Context(), key)
		require.NoError(t, err)
		habittest.Append(t, value)
	}
}

// downStore rejects all writes, so that they stay in the journal.
type downStore struct{ Backing[string, []byte] }

func (downStore) Store(context.Context, map[string][]byte) error { return errDown }

func TestReplayedValuesHaveNoSpareCapacity(t *testing.T) {
	cfg := Config[string, []byte]{MaxEntries: 10, Backing: downStore{}, Write: Behind, Journal: new(host.MemoryJournal)}
	c := open(t, cfg)
	require.NoError(t, c.Set(t.Context(), "k", []byte("v")))
	require.ErrorIs(t, c.Close(), errDown)
	c, err := New(cfg)
	require.NoError(t, err)
	defer c.Close()
	value, err := c.Get(t.Context(), "k")
	require.NoError(t, err)
	habittest.Append(t, value)
}

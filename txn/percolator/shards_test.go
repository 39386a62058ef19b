package percolator

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// byTenant keeps the key "2" in shard 2, and the keys of this package in shard 0.
func byTenant(stores ...Store) Store {
	return Shards(func(key string) int {
		if tenant, ok := strings.CutPrefix(key, rowPrefix); ok {
			return int(tenant[0] - '0')
		}
		return 0
	}, stores...)
}

func (w *world) backUp(store Store) error {
	db, err := Open(Config{Store: store, Oracle: w})
	if err != nil {
		return err
	}
	defer db.Close()
	view := must(db.Freeze(ctx))
	defer view.Close()
	_, err = view.Write(ctx, 0, io.Discard)
	return err
}

func TestBackupRejectsAnotherListOfShards(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a, b, c, foreign := new(MemoryStore), new(MemoryStore), new(MemoryStore), new(MemoryStore)
		db := w.open(byTenant(a, b, c), Snapshot)
		require.NoError(t, w.begin(db, "v", "0", "1", "2").Commit(ctx))
		w.open(byTenant(new(MemoryStore), new(MemoryStore), foreign), Snapshot)
		for name, store := range map[string]Store{
			"the last is missing":  byTenant(a, b),
			"the first is missing": byTenant(b, c),
			"one too many":         byTenant(a, b, c, new(MemoryStore)),
			"another order":        byTenant(a, c, b),
			"one twice":            byTenant(a, b, b),
			"the last is empty":    byTenant(a, b, new(MemoryStore)),
			"the first is empty":   byTenant(new(MemoryStore), b, c),
			"one is foreign":       byTenant(a, b, foreign),
			"without Shards":       a,
		} {
			assert.ErrorIs(t, w.backUp(store), ErrShards, name)
			require.NoError(t, w.backUp(byTenant(a, b, c)), "after %s", name)
		}

		c.mu.Lock()
		clear(c.cells)
		c.mu.Unlock()
		_, err := must(db.Freeze(ctx)).Write(ctx, 0, io.Discard)
		require.ErrorIs(t, err, ErrShards, "a shard has lost its data")
	})
}

// failing is a store whose calls fail when the calls that are left have run out.
type failing struct {
	*MemoryStore
	left *atomic.Int64
}

var errDown = errors.New("down")

func (f failing) Get(ctx context.Context, key string) ([]byte, uint64, error) {
	if f.left.Add(-1) < 0 {
		return nil, 0, errDown
	}
	return f.MemoryStore.Get(ctx, key)
}

func TestFirstUseOfShardsSurvivesCrashesAndRaces(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for calls := range int64(8) {
			a, b, c, left := new(MemoryStore), new(MemoryStore), new(MemoryStore), new(atomic.Int64)
			left.Store(calls)
			_, _, _ = byTenant(failing{a, left}, failing{b, left}, failing{c, left}).Get(ctx, probeKey)
			var wg sync.WaitGroup
			for range 4 {
				wg.Go(func() { assert.NoError(t, w.backUp(byTenant(a, b, c))) })
			}
			wg.Wait()
			require.ErrorIs(t, w.backUp(byTenant(a, b)), ErrShards)

			db := w.open(byTenant(a, b, failing{c, new(atomic.Int64)}), Snapshot)
			require.NoError(t, w.begin(db, "v", "0", "1").Commit(ctx), "a later use needs only its own shards")
		}
	})
}

func TestShardsCanNestAndShareAStore(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a, b, c := new(MemoryStore), new(MemoryStore), new(MemoryStore)
		require.NoError(t, w.backUp(byTenant(byLastByte(a, b), c, c)))
		require.ErrorIs(t, w.backUp(byLastByte(a, b)), ErrShards)

		only := new(MemoryStore)
		require.NoError(t, w.backUp(byTenant(only, only)))
		require.NoError(t, w.backUp(only))
	})
}

func TestFirstOpenOfManyFarShards(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		var stores []Store
		for range 50 {
			stores = append(stores, hooked{new(MemoryStore), "", func() error { time.Sleep(150 * time.Millisecond); return nil }})
		}
		w.open(byLastByte(stores...), Snapshot)
	})
}

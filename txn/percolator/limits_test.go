package percolator

import (
	"bytes"
	"context"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/wire"
)

func backupOf(key string, values ...string) io.Reader {
	var content bytes.Buffer
	return must(&content, dump.Write(&content, dump.Header{Kind: dumpKind}, func(frames io.Writer) error {
		for _, value := range values {
			must(frames.Write(wire.AppendString(wire.AppendString(nil, key), value)))
			key += "+"
		}
		return nil
	}))
}

func TestRestoreRejectsAKeyOrValueOverItsLimit(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db := w.open(w, Snapshot)
		require.ErrorContains(t, db.Restore(ctx, backupOf(strings.Repeat("k", MaxKeyBytes+1), "v"), 1), "has a value of 1 bytes")
		require.ErrorContains(t, db.Restore(ctx, backupOf("k", strings.Repeat("v", MaxValueBytes+1)), 1), "a key of 1 bytes")
	})
}

func TestFirstReaderAfterARestoreKeepsItsSnapshot(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db := w.open(w, Snapshot)
		w.begin(db, "").Abort()
		require.NoError(t, db.Restore(ctx, backupOf("k", "old"), 1))
		reader, other := w.begin(db, ""), w.open(w, Snapshot)
		for range 3 {
			require.NoError(t, w.begin(other, "new", "k").Commit(ctx))
			require.NoError(t, other.Close())
			other = w.open(w, Snapshot)
		}
		require.Equal(t, "old", w.read(reader, "k"))
	})
}

func TestBackupDoesNotCollectTheKeysThatItWaitsFor(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		view := must(w.open(w, Serializable).Freeze(ctx)).(frozen)
		require.Empty(t, w.read(view.tx, "k"))
		require.Empty(t, view.tx.reads)
	})
}

func TestRouteOutsideTheShardsIsAnError(t *testing.T) {
	for _, shard := range []int{-1, 1} {
		_, _, err := Shards(func(string) int { return shard }, new(MemoryStore)).Get(ctx, "k")
		require.ErrorContains(t, err, "there are 1 shards")
	}
}

func TestOracleThatGoesBackIsRejectedAtOnce(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db := w.open(w, Snapshot)
		w.begin(db, "")
		w.last.Store(1000)
		w.begin(db, "")
		w.last.Store(500)
		_, err := db.Begin(ctx)
		require.ErrorIs(t, err, ErrOracleBehind)
	})
}

// countedReads is a replica whose reads take a second.
type countedReads struct {
	slowReplica
	reads atomic.Int64
}

func (r *countedReads) Read(context.Context, []byte) ([]byte, error) {
	r.reads.Add(1)
	time.Sleep(time.Second)
	return r.state.encode(), nil
}

func TestCallersOfAnOracleShareAReadButNoTimeBeyondItsRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var replica countedReads
		oracle := NewOracle(&replica)
		must(oracle.Next(ctx))
		oracle.last = oracle.bound - 5
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				_, err := oracle.Next(ctx)
				assert.NoError(t, err)
			})
		}
		callers.Wait()
		require.LessOrEqual(t, replica.reads.Load(), int64(2))
		require.Equal(t, uint64(2*rangeSize), oracle.bound, "the sixth caller reserves the next range")
	})
}

func TestWasteGivesEachRowOnce(t *testing.T) {
	var w waste
	w.add("early", version{commit: 1})
	w.add("late", version{commit: 2})
	early := func(v version) bool { return v.commit < 2 }
	require.Len(t, w.take(early), 1)
	require.Empty(t, w.take(early))
	require.Len(t, w.take(func(version) bool { return true }), 1)
	require.True(t, w.empty())
}

func TestMemoryStoreSharesNoSpareCapacity(t *testing.T) {
	var m MemoryStore
	_, err := m.Swap(t.Context(), "k", 0, habittest.Roomy("v"))
	require.NoError(t, err)
	value, _, err := m.Get(t.Context(), "k")
	require.NoError(t, err)
	habittest.Append(t, value)
}

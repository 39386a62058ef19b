package percolator

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func alone(t *testing.T, machine coterie.StateMachine) *raft.Node {
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	node := must(raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: machine, Transport: link,
		Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
	}))
	t.Cleanup(func() { node.Close(); link.Close() })
	return node
}

func aloneKV(t *testing.T) Store {
	client := must(kv.NewClient(kv.ClientConfig{Replica: alone(t, must(kv.New(kv.Config{})))}))
	t.Cleanup(func() { client.Close(ctx) })
	return KV(client, "p/")
}

func byLastByte(stores ...Store) Store {
	return Shards(func(key string) int { return int(key[len(key)-1]) % len(stores) }, stores...)
}

// lateScan begins its scan late.
type lateScan struct{ *MemoryStore }

func (s lateScan) Scan(ctx context.Context, prefix string, f func(string, []byte) error) error {
	time.Sleep(time.Second)
	return s.MemoryStore.Scan(ctx, prefix, f)
}

func TestBackupShowsAllShardsAtOneMoment(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		store, set := byLastByte(lateScan{new(MemoryStore)}, lateScan{new(MemoryStore)}), backup.New(new(host.MemorySnapshots))
		db, mover := w.open(store, Snapshot), w.open(hooked{store, rowPrefix, func() error { time.Sleep(rand.N(50 * time.Millisecond)); return nil }}, Snapshot)
		require.NoError(t, w.begin(db, "100", "0").Commit(ctx))
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			for i := range 100 {
				assert.NoError(t, mover.Update(ctx, func(tx *Tx) error {
					return errors.Join(tx.Delete(fmt.Sprint(i%2)), tx.Put(fmt.Sprint(1-i%2), []byte("100")))
				}))
			}
		})
		for range 10 {
			id := must(set.Take(ctx, map[string]backup.Source{"bank": db}))
			require.True(t, must(set.Info(ctx, id)).OneMoment)
			restored := w.open(new(MemoryStore), Snapshot)
			require.NoError(t, set.Restore(ctx, id, backup.Into{"bank": restored}))
			require.Len(t, contents(t, restored, "0", "1"), 1)
		}
	})
}

func TestRestoreIsWholeOrOpenRejects(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db := w.open(aloneKV(t), Snapshot)
		var keys []string
		for i := range 40 { // more than one page of a scan
			keys = append(keys, fmt.Sprint(i))
		}
		require.NoError(t, w.begin(db, strings.Repeat("v", MaxValueBytes), keys...).Commit(ctx))
		var content bytes.Buffer
		must(must(db.Freeze(ctx)).Write(ctx, 0, &content))
		require.ErrorIs(t, db.Restore(ctx, bytes.NewReader(content.Bytes()), 1), backup.ErrNotEmpty)

		half := new(MemoryStore)
		cut := io.MultiReader(bytes.NewReader(content.Bytes()[:content.Len()/2]), iotest.ErrReader(io.ErrClosedPipe))
		require.ErrorIs(t, w.open(half, Snapshot).Restore(ctx, cut, 1), io.ErrClosedPipe)
		_, err := Open(Config{Store: half, Oracle: w})
		require.ErrorIs(t, err, errRestoring)

		fresh := byLastByte(aloneKV(t), aloneKV(t))
		require.Error(t, w.open(fresh, Snapshot).Restore(ctx, strings.NewReader("no backup"), 1))
		require.NoError(t, w.open(fresh, Snapshot).Restore(ctx, &content, 1))
		restored := w.open(fresh, Snapshot)
		require.Equal(t, contents(t, db, keys...), contents(t, restored, keys...))
		require.NoError(t, w.begin(restored, "new", keys...).Commit(ctx))

		_, err = must(w.open(byLastByte(w, struct{ Store }{w}), Snapshot).Freeze(ctx)).Write(ctx, 0, io.Discard)
		require.ErrorIs(t, err, errors.ErrUnsupported)
	})
}

func TestBackupNamesAnUndecidedTransaction(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db := w.open(&w.MemoryStore, Snapshot)
		require.NoError(t, w.begin(db, "v", "stuck").prewrite(ctx, "stuck", "stuck"))
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := must(db.Freeze(ctx)).Write(short, 0, io.Discard)
		require.ErrorContains(t, err, `the primary key "stuck" is undecided`)
	})
}

func TestBackupRejectsAnOracleThatHidesCommits(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db := w.open(&w.MemoryStore, Snapshot)
		tx := w.begin(db, "v", "k")
		w.last.Store(1000)
		require.NoError(t, tx.Commit(ctx))
		w.last.Store(100) // above the time in the registry
		_, err := must(w.open(&w.MemoryStore, Snapshot).Freeze(ctx)).Write(ctx, 0, io.Discard)
		require.ErrorIs(t, err, ErrOracleBehind)
	})
}

func TestRestoredOracleGivesNoTimeTwice(t *testing.T) {
	inWorld(t, func(t *testing.T, _ *world) {
		set, node := backup.New(new(host.MemorySnapshots)), alone(t, new(OracleState))
		id := must(set.Take(ctx, map[string]backup.Source{"times": node}))
		for range 2 { // the second restore of the same backup is above the first
			var last uint64
			for range 100 {
				time.Sleep(time.Millisecond)
				last = must(NewOracle(node).Next(ctx))
			}
			node = alone(t, new(OracleState))
			require.ErrorIs(t, set.RestoreWithGap(ctx, id, backup.Into{"times": node}, 1<<52), coterie.ErrTooLarge)
			require.NoError(t, set.Restore(ctx, id, backup.Into{"times": node}))
			require.Greater(t, must(NewOracle(node).Next(ctx)), last)
		}
	})
}

func TestScanRejectsAnotherRoute(t *testing.T) {
	a, b := new(MemoryStore), new(MemoryStore)
	route := func(string) int { return 0 }
	_, err := Shards(route, a, b).Swap(t.Context(), "k", 0, []byte("v"))
	require.NoError(t, err)
	keys := 0
	count := func(string, []byte) error { keys++; return nil }
	require.ErrorContains(t, Shards(func(string) int { return 1 }, a, b).(Scanner).Scan(t.Context(), "", count), `shard 0 has "k", whose route is 1`)
	a = new(MemoryStore)
	must(a.Swap(t.Context(), "k", 0, []byte("v")))
	require.NoError(t, Shards(route, a, a).(Scanner).Scan(t.Context(), "", count))
	require.Equal(t, 1, keys)
}

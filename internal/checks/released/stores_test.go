package released

import (
	"context"
	"encoding"
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/mvcc"
)

func openLocking(t *testing.T, dir string) *locking.Store {
	store, err := locking.Open(locking.Config{Journal: openLog(t, dir, "a"), CheckpointBytes: 512})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return store
}

func writeLocking(t *testing.T, dir string) {
	store, ctx := openLocking(t, dir), t.Context()
	for i := range 60 {
		require.NoError(t, store.Update(ctx, func(tx *locking.Tx) error { return tx.Put(ctx, fmt.Sprint("k", i), fmt.Append(nil, i)) }))
	}
	require.NoError(t, store.Update(ctx, func(tx *locking.Tx) error { return tx.Delete(ctx, "k7") }))
}

func checkLocking(t *testing.T, dir string) {
	require.NoError(t, openLocking(t, dir).View(t.Context(), func(tx *locking.Tx) error {
		for i := range 60 {
			got, found, err := tx.Get(t.Context(), fmt.Sprint("k", i))
			require.NoError(t, err)
			require.Equal(t, i != 7, found, i)
			if found {
				require.Equal(t, fmt.Sprint(i), string(got))
			}
		}
		return nil
	}))
}

func openHistory(t *testing.T, dir string) *mvcc.Store {
	store, err := mvcc.Open(mvcc.Config{Journal: openLog(t, dir, "a"), CheckpointBytes: 4 << 10, History: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return store
}

func writeHistory(t *testing.T, dir string) { fillStore(t, openHistory(t, dir)) }
func checkHistory(t *testing.T, dir string) { checkFilled(t, openHistory(t, dir)) }

// writeBackups leaves a full backup of a kv store and an mvcc store, and an incremental backup after a deletion.
func writeBackups(t *testing.T, dir string) {
	set, err := backup.Open(dir)
	require.NoError(t, err)
	ctx, client, rows := t.Context(), aloneKV(t, t.TempDir()), openStore(t, t.TempDir())
	for _, key := range []string{"kept", "deleted"} {
		_, err = client.Put(ctx, key, []byte("v"))
		require.NoError(t, err)
	}
	sources := map[string]backup.Source{"keys": client, "rows": rows}
	_, err = set.Take(ctx, sources)
	require.NoError(t, err)
	_, err = client.Delete(ctx, kv.Key("deleted"))
	require.NoError(t, err)
	fillStore(t, rows)
	_, err = set.Take(ctx, sources)
	require.NoError(t, err)
}

func checkBackups(t *testing.T, dir string) {
	set, err := backup.Open(dir)
	require.NoError(t, err)
	ctx, client, rows := t.Context(), aloneKV(t, t.TempDir()), openStore(t, t.TempDir())
	require.NoError(t, set.Restore(ctx, 2, backup.Into{"keys": client, "rows": rows}))
	var pairs []string
	for got, err := range client.All(ctx, kv.Prefix(""), 0) {
		require.NoError(t, err)
		pairs = append(pairs, got.Key+"="+string(got.Value))
	}
	require.Equal(t, []string{"kept=v"}, pairs)
	checkFilled(t, rows)
}

// A table is the store behind a cache. A nil table rejects all writes.
type table map[string]int

var errDown = errors.New("the table is down")

func (table) Load(context.Context, []string) (map[string]int, error) { return nil, errDown }

func (b table) Store(_ context.Context, values map[string]int) error {
	if b == nil {
		return errDown
	}
	maps.Copy(b, values)
	return nil
}

func (b table) Delete(_ context.Context, keys []string) error {
	if b == nil {
		return errDown
	}
	for _, key := range keys {
		delete(b, key)
	}
	return nil
}

func openCache(t *testing.T, dir string, backing table) *cache.Cache[string, int] {
	c, err := cache.New(cache.Config[string, int]{
		MaxEntries: 10, Backing: backing, Write: cache.Behind, Journal: openLog(t, dir, "a"), StoreTimeout: time.Second,
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() }) // it fails if the table is down
	return c
}

// writeUnflushed leaves writes that have not reached the table.
func writeUnflushed(t *testing.T, dir string) {
	c, ctx := openCache(t, dir, nil), t.Context()
	require.NoError(t, errors.Join(c.Set(ctx, "x", 1), c.Delete(ctx, "y"), c.Set(ctx, "x", 2)))
}

func checkUnflushed(t *testing.T, dir string) {
	backing := table{"y": 8, "z": 9}
	require.NoError(t, openCache(t, dir, backing).Flush(t.Context()))
	require.Equal(t, table{"x": 2, "z": 9}, backing)
}

// openDocument starts a gossip node with a text. Its peer is absent, so its journal keeps all changes.
func openDocument(t *testing.T, dir string) (*gossip.Node, *text.Text) {
	doc := new(text.Text)
	node, err := gossip.Start(gossip.Config{
		ID: "a", Peers: []coterie.NodeID{"b"}, State: doc, Journal: openLog(t, dir, "a"),
		Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a"),
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, node.Close()) })
	return node, doc
}

func writeDocument(t *testing.T, dir string) {
	node, doc := openDocument(t, dir)
	require.NoError(t, node.Update(t.Context(), func() (encoding.BinaryMarshaler, error) { return doc.Insert("a", 0, "a naïve first draft") }))
	require.NoError(t, node.Update(t.Context(), func() (encoding.BinaryMarshaler, error) { return doc.Delete("a", 8, 6) }))
}

func checkDocument(t *testing.T, dir string) {
	node, doc := openDocument(t, dir)
	var got string
	require.NoError(t, node.View(t.Context(), func() { got = doc.String() }))
	require.Equal(t, "a naïve draft", got)
}

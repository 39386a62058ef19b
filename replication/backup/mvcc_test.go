package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/twophase"
)

// slowStore takes its time to commit, so that each transaction is visible in one store alone for a while.
type slowStore struct {
	*mvcc.Store
	delay time.Duration
}

func (s slowStore) Commit(ctx context.Context, id txn.ID) error {
	time.Sleep(s.delay)
	return s.Store.Commit(ctx, id)
}

func TestOnlyCopyingOneGroupAfterAnotherFindsHalfATransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, network, a, b := t.Context(), transport.NewNetwork(transport.NetworkConfig{}), newMVCC(), newMVCC()
		var node *twophase.Node
		for id, s := range map[coterie.NodeID]slowStore{"a": {a, time.Millisecond}, "b": {b, 5 * time.Millisecond}} {
			link := network.Join(id)
			defer link.Close()
			node = must(twophase.Start(twophase.Config{ID: id, Transport: link, Journal: new(host.MemoryJournal), Resource: s}))
			defer node.Close()
		}
		transact := func(key string) error {
			return node.Run(ctx, []coterie.NodeID{"a", "b"}, func(_ context.Context, id txn.ID) error {
				return errors.Join(must(a.Join(id)).Put(key, nil), must(b.Join(id)).Put(key, nil))
			})
		}
		f, done := newDirectory(), make(chan error, 1)
		for i := range 16 {
			go func() { done <- transact(fmt.Sprint(i)) }()
			time.Sleep(time.Duration(i) * 500 * time.Microsecond)
			id := f.take(t, sources{"a": a, "b": b}, i == 0)
			require.Equal(t, f.restored(t, id, "a"), f.restored(t, id, "b"))
			require.GreaterOrEqual(t, len(f.restored(t, id, "a")), i)
			require.NoError(t, <-done)
		}

		between := make(chan struct{})
		first := hookedStore{a, func() {}, func() { done <- transact("between the freezes"); close(between) }}
		id := f.take(t, sources{"a": first, "b": hookedStore{b, func() { <-between }, func() {}}}, false)
		require.NoError(t, <-done)
		require.Equal(t, f.restored(t, id, "a"), f.restored(t, id, "b"))

		copyOfA := f.restored(t, must(f.Take(ctx, sources{"a": a})), "a")
		require.NoError(t, transact("between the copies"))
		require.NotEqual(t, copyOfA, f.restored(t, must(f.Take(ctx, sources{"b": b})), "b"))
	})
}

type hookedStore struct {
	*mvcc.Store
	before, after func()
}

func (s hookedStore) FreezeAt(ctx context.Context, t clock.Timestamp) (backup.View, error) {
	s.before()
	defer s.after()
	return s.Store.FreezeAt(ctx, t)
}

// See dgraph-io/badger#521 and #739.
func TestMVCCDeletionsStayDeletedInEveryChain(t *testing.T) {
	for _, history := range []time.Duration{0, time.Minute} {
		f, s, rng := newDirectory(), must(mvcc.Open(mvcc.Config{History: history})), rand.New(rand.NewPCG(1, 1))
		write(t, s, "", "the empty key")
		for i := range 30 {
			for range rng.IntN(8) {
				write(t, s, fmt.Sprint(rng.IntN(10)), []string{"", fmt.Sprint(i)}[rng.IntN(2)])
			}
			require.Equal(t, contents(s), f.restored(t, f.take(t, sources{"a": s}, i == 0), "a"))
		}
	}
}

func TestMVCCRestoresManyFramesIntoItsJournal(t *testing.T) {
	f, old, cfg := newDirectory(), newMVCC(), mvcc.Config{Journal: new(host.MemoryJournal)}
	for i := range 300 {
		write(t, old, fmt.Sprint(i), strings.Repeat(fmt.Sprint(i), 3000))
	}
	s := must(mvcc.Open(cfg))
	require.NoError(t, f.Restore(t.Context(), f.take(t, sources{"a": old}, true), backup.Into{"a": s}))
	require.Equal(t, contents(old), contents(s))
	require.NoError(t, s.Close())
	s = must(mvcc.Open(cfg))
	defer s.Close()
	require.Equal(t, contents(old), contents(s))
}

func TestMVCCBackupSurvivesMoreChangesThanTheStoreRemembers(t *testing.T) {
	f, s, long := newDirectory(), newMVCC(), strings.Repeat("k", 100<<10)
	write(t, s, "deleted", "1")
	f.take(t, sources{"a": s}, true)
	for _, value := range []string{"v", ""} {
		write(t, s, "deleted", "")
		write(t, s, "early", value)
		for range 100 {
			write(t, s, long, value)
		}
		require.Equal(t, contents(s), f.restored(t, f.take(t, sources{"a": s}, value == ""), "a"))
	}
}

// dump writes a view and closes it.
func dump(tb testing.TB, view backup.View, since uint64) (content string, through uint64) {
	tb.Helper()
	defer view.Close()
	var b bytes.Buffer
	through = must(view.Write(tb.Context(), since, &b))
	return b.String(), through
}

// See dgraph-io/badger#2060.
func TestSinceIsExclusive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, client := must(mvcc.Open(mvcc.Config{})), startKV(t, "a").client(t)
		for source, put := range map[backup.Source]func(string){
			s:      func(key string) { write(t, s, key, "v") },
			client: func(key string) { must(client.Put(t.Context(), key, nil)) },
		} {
			put("at the bound")
			_, bound := dump(t, must(source.Freeze(t.Context())), 0)
			put("just above")
			changes, through := dump(t, must(source.Freeze(t.Context())), bound)
			require.Equal(t, bound+1, through)
			require.Contains(t, changes, "just above")
			require.NotContains(t, changes, "at the bound")
		}
	})
}

// See cockroachdb/cockroach#62564.
func TestWriteThatEntersWithAnOldTimestampIsNotMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, f, s := t.Context(), newDirectory(), newMVCC()
		write(t, s, "deleted", "1")
		must(s.Join("late")).Put("late", []byte("1"))
		must(s.Prepare(ctx, "late"))
		old := must(s.ProposeTime(ctx, "late"))
		go f.Take(ctx, sources{"a": s})
		synctest.Wait()
		write(t, s, "deleted", "")
		write(t, s, "newer", "2")
		require.NoError(t, errors.Join(s.SetCommitTime(ctx, "late", old), s.Commit(ctx, "late")))
		require.Equal(t, map[string]string{"late": "1", "newer": "2"}, f.restored(t, f.take(t, sources{"a": s}, false), "a"))
	})
}

func TestMVCCRestoreIsWholeOrRejectedAfterACrashAndTimesRise(t *testing.T) {
	f, from, _ := twoBackups(t)
	old, journal := from["a"].(*mvcc.Store), new(host.MemoryJournal)
	givenOut := must(old.Now(t.Context()))
	s := must(mvcc.Open(mvcc.Config{Journal: journal, History: time.Minute}))
	require.ErrorIs(t, f.RestoreWithGap(t.Context(), 2, backup.Into{"a": s}, 1<<63), coterie.ErrTooLarge)
	require.NoError(t, f.RestoreWithGap(t.Context(), 2, backup.Into{"a": s}, uint64(time.Hour)))
	_, err := s.ReadAt(t.Context(), givenOut)
	require.ErrorIs(t, err, mvcc.ErrTooOld)
	require.NoError(t, s.Close())

	var records [][]byte
	journal.Replay(func(record []byte) error { records = append(records, record); return nil })
	for n := 1; n <= len(records); n++ {
		prefix := new(host.MemoryJournal)
		prefix.Append(records[:n]...)
		if s, err = mvcc.Open(mvcc.Config{Journal: prefix}); n < len(records) {
			require.ErrorContains(t, err, "interrupted a restore")
		}
	}
	require.NoError(t, err)
	defer s.Close()
	require.Equal(t, contents(old), contents(s))
	require.Greater(t, must(s.Now(t.Context())).Time, givenOut.Time+uint64(time.Minute))
}

package kv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/cputime"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
)

// Keys that are deleted as one tree leave the same responses, events, leases and snapshots as keys that go one by one.
func TestBulkDeletionIsLikeDeletionOneByOne(t *testing.T) {
	testsize.Checks(t, 500, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		cfg := Config{HistorySize: rapid.IntRange(1, 20).Draw(t, "history"), HistoryBytes: rapid.Int64Range(1, 3000).Draw(t, "bytes")}
		one, bulk := newLog(t, cfg), newLog(t, cfg)
		one.s.bulk, bulk.s.bulk = 1<<30, rapid.IntRange(1, 3).Draw(t, "bulk")
		runCommands(t, one, func(command, a []byte) {
			bulk.now = one.now
			b := bulk.s.Apply(coterie.Entry{Index: one.index, Time: one.now, Command: command})
			require.Equal(t, a, b)
			require.Equal(t, one.s.root.size(), bulk.s.root.size())
			require.Equal(t, one.s.history.bytes, bulk.s.history.bytes)
			for id, x := range one.s.leases.byID {
				y := bulk.s.leases.byID[id]
				require.Equal(t, slices.Collect(keysOf(x.keys)), slices.Collect(keysOf(y.keys)), "lease %d", id)
			}
		})
		require.Equal(t, one.snapshot(), bulk.snapshot())
		span := drawSpan().Draw(t, "span")
		from := rapid.Uint64Range(one.s.oldest()+1, one.s.revision+1).Draw(t, "from")
		all, _, err := one.s.since(span, position{revision: from}, fullBatch)
		require.NoError(t, err)
		got, _, err := bulk.s.since(span, position{revision: from}, fullBatch)
		require.NoError(t, err)
		require.Equal(t, all, got)
		for r := from; r <= bulk.s.revision; r++ {
			change := bulk.s.history.of(r)
			whole := slices.Collect(change.all(r, span, 0))
			for skip := range len(whole) + 1 {
				require.True(t, reflect.DeepEqual(append([]Event{}, whole[skip:]...), append([]Event{}, slices.Collect(change.all(r, span, skip))...)), "without the first %d", skip)
			}
		}
	})
}

func keysOf(n *node) func(func(string) bool) {
	return func(yield func(string) bool) {
		for k := range n.all(Span{}, false) {
			if !yield(fmt.Sprintf("%+v", k.kv())) {
				return
			}
		}
	}
}

// fill puts keys of a lease, 4,096 by one command.
func (l *log) fill(n int, lease uint64) {
	for i := 0; i < n; {
		var ops []Op
		for ; i < n && len(ops) < MaxOps; i++ {
			ops = append(ops, Put{Key: fmt.Sprintf("many/%07d", i), Lease: lease})
		}
		l.do(ops...)
	}
}

// One command that deletes very many keys does as much as one that deletes a few, so that it does not hold up the others.
func TestDeletionOfManyKeysIsQuick(t *testing.T) {
	n := testsize.N(5000, 1_000_000)
	l := newLog(t, Config{HistoryBytes: 1 << 40})
	l.put("a", "")
	l.put("z", "")
	lease := l.grant(time.Hour)
	mustBeQuick := func(what string, f func()) {
		t.Helper()
		begin := cputime.Used()
		f()
		if testsize.Soak() {
			require.Less(t, cputime.Since(begin), 50*time.Millisecond, what)
		}
		require.Equal(t, 2, l.s.View().Len(Span{}))
		last := l.s.history.of(l.s.revision)
		require.Empty(t, last.events(), what)
		require.Len(t, last.gone(), 1, what)
		require.Equal(t, n, last.len())
	}
	l.fill(n, 0)
	mustBeQuick("a Delete", func() { require.Equal(t, n, l.do(Delete{Span: Prefix("many/")})[0].Count) })
	l.fill(n, lease)
	mustBeQuick("a Rollback", func() { require.Equal(t, n, l.do(Rollback{Span: Prefix("many/"), Revision: 2})[0].Count) })
	require.Zero(t, l.s.leases.byID[lease].keys.len())
	l.fill(n, lease)
	mustBeQuick("the end of a lease", func() {
		_, _, err := l.apply(wire.AppendUvarint(start(cmdRevoke), lease))
		require.NoError(t, err)
	})
}

// A revision with more events than fit into a response comes in chunks.
func TestWatchPassesALargeRevision(t *testing.T) {
	testsize.Long(t)
	bubble(t, func(t *testing.T, node *raft.Node, s *Store) {
		c := newClient(t, Watchable(node, s))
		const n = 60_000
		for i := 0; i < n; {
			var txn Txn
			for ; i < n && len(txn.Then) < MaxOps; i++ {
				txn.Then = append(txn.Then, Put{Key: fmt.Sprintf("%07d", i)})
			}
			_, err := c.Txn(t.Context(), txn)
			require.NoError(t, err)
		}
		_, err := c.Txn(t.Context(), Txn{Then: []Op{DeleteAll{}}})
		require.NoError(t, err)
		revision, err := c.Put(t.Context(), "after", nil)
		require.NoError(t, err)
		q := query{kind: queryFollow, from: position{revision: revision - 1}}
		a, err := s.Query(q.encode())
		require.NoError(t, err)
		require.Less(t, len(a), 2*maxResponse)
		next := 0
		for e, err := range c.Watch(t.Context(), Prefix(""), revision-1) {
			require.NoError(t, err)
			if next == n {
				require.Equal(t, "after", e.KV.Key)
				break
			}
			require.True(t, e.Deleted())
			require.Equal(t, fmt.Sprintf("%07d", next), e.KV.Key)
			next++
		}
	})
}

// A deletion that is over HistoryBytes by itself is forgotten at once. Watches see it all the same.
func TestWatchSeesADeletionLargerThanTheHistory(t *testing.T) {
	l := newLog(t, Config{HistoryBytes: 50_000, HistorySize: 20})
	l.put("quiet", "")
	l.fill(2000, 0)
	from := position{revision: l.s.revision + 1} // of a watch that waits
	l.put("busy", "")
	l.do(Delete{Span: Prefix("many/")})
	deletion := l.s.revision
	require.Equal(t, deletion, l.s.oldest())
	for range 30 {
		l.put("busy", "")
	}
	for _, at := range []position{from, {revision: deletion}, {revision: deletion, skip: 700}} {
		events, next, err := l.s.since(Prefix("many/"), at, fullBatch)
		require.NoError(t, err)
		require.Len(t, events, 2000-at.skip)
		require.Equal(t, Event{KV: KV{Key: fmt.Sprintf("many/%07d", at.skip), Mod: deletion}}, events[0])
		require.Equal(t, position{revision: l.s.revision + 1}, next)
	}
	_, _, err := l.s.since(Prefix("many/"), position{revision: 2}, fullBatch)
	require.ErrorIs(t, err, ErrCompacted, "it has not seen how they were written")
	events, _, err := l.s.since(Key("quiet"), from, fullBatch)
	require.NoError(t, err)
	require.Empty(t, events)
	l.now = l.now.Add(2 * lateFor)
	l.put("busy", "")
	_, _, err = l.s.since(Prefix("many/"), from, fullBatch)
	require.ErrorIs(t, err, ErrCompacted)
	require.Empty(t, l.s.late)
}

// The keys of a watch have not changed, and so many others have that their history is forgotten.
func TestQuietWatchBesideABusyStore(t *testing.T) {
	l := newLog(t, Config{HistorySize: 10})
	l.put("quiet/deleted", "")
	l.put("quiet/a", "")
	l.do(Delete{Span: Key("quiet/deleted")}) // revision 3
	for i := range 100 {
		l.put("busy", fmt.Sprint(i))
		l.put(fmt.Sprint("short-lived", i), "")
		l.do(Delete{Span: Prefix("short-lived")})
	}
	_, next, err := l.watch(Prefix("quiet/"), 4)
	require.NoError(t, err)
	require.Equal(t, l.s.revision+1, next)
	for from := range uint64(4) {
		_, _, err = l.watch(Prefix("quiet/"), from)
		require.ErrorIs(t, err, ErrCompacted, "from %d on it has changed", from)
	}
	_, _, err = l.watch(Key("quiet/a"), 3)
	require.NoError(t, err)
	for _, key := range []string{"busy", "short-lived7"} {
		_, _, err = l.watch(Key(key), 4)
		require.ErrorIs(t, err, ErrCompacted)
	}

	restored := newLog(t, Config{HistorySize: 10})
	require.NoError(t, restored.s.Restore(bytes.NewReader(l.snapshot())))
	_, _, err = restored.watch(Prefix("quiet/"), 4)
	require.ErrorIs(t, err, ErrCompacted, "a snapshot does not say what was deleted before")
}

// The cluster has no leader: who reads or watches learns that.
func TestMissingLeaderIsReported(t *testing.T) {
	bubble(t, func(t *testing.T, node *raft.Node, s *Store) {
		lost := &failing{Replica: node, err: &coterie.NotLeaderError{}}
		for name, each := range map[string]struct {
			cfg ClientConfig
			ctx time.Duration
		}{
			"the context is done":      {ClientConfig{Replica: Watchable(lost, s)}, 20 * time.Second},
			"ClientConfig has a bound": {ClientConfig{Replica: Watchable(lost, s), LeaderTimeout: 3 * time.Second}, time.Hour},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), each.ctx)
			c, err := NewClient(each.cfg)
			require.NoError(t, err)
			begin := time.Now()
			_, err = c.Get(ctx, "a")
			require.ErrorIs(t, err, coterie.ErrNotLeader, name)
			require.Less(t, time.Since(begin), 21*time.Second, name)
			cancel()
			ctx, cancel = context.WithTimeout(t.Context(), each.ctx)
			var last error
			for _, err := range c.Watch(ctx, Key("a"), 1) {
				last = err
			}
			require.ErrorIs(t, last, coterie.ErrNotLeader, name)
			require.Equal(t, each.cfg.LeaderTimeout == 0, errors.Is(last, context.DeadlineExceeded), name)
			cancel()
		}
	})
}

// A replica that is closed ends the watches that wait at it.
func TestWatchEndsWithItsReplica(t *testing.T) {
	bubble(t, func(t *testing.T, node *raft.Node, s *Store) {
		c := newClient(t, Watchable(node, s))
		_, err := c.Put(t.Context(), "a", nil)
		require.NoError(t, err)
		ended := make(chan error)
		go func() {
			for _, err := range c.Watch(t.Context(), Key("quiet"), 1) {
				ended <- err
			}
		}()
		synctest.Wait()
		begin := time.Now()
		require.NoError(t, node.Close())
		require.ErrorIs(t, <-ended, coterie.ErrClosed)
		require.Less(t, time.Since(begin), time.Second)
	})
}

// Ten thousand quiet watches ask for nothing while others write.
func TestQuietWatchesCostAWriteNothing(t *testing.T) {
	testsize.Long(t)
	bubble(t, func(t *testing.T, node *raft.Node, s *Store) {
		c := newClient(t, Watchable(node, s))
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range 10_000 {
			wg.Go(func() {
				for e, err := range c.Watch(ctx, Key(fmt.Sprint("quiet", i)), 1) {
					require.ErrorIs(t, err, context.Canceled, "%v", e)
				}
			})
		}
		synctest.Wait()
		before := node.Metrics().Reads
		for range 100 {
			_, err := c.Put(t.Context(), "busy", nil)
			require.NoError(t, err)
		}
		synctest.Wait()
		require.Equal(t, before, node.Metrics().Reads)
		cancel()
		wg.Wait()
	})
}

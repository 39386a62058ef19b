package kv

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// address leads to one store, and later to another store.
type address struct {
	plain
	target atomic.Pointer[Client]
}

func (a *address) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return a.target.Load().replica.Propose(ctx, command)
}

func (a *address) Read(ctx context.Context, query []byte) ([]byte, error) {
	return a.target.Load().replica.Read(ctx, query)
}

// twoStores has a client of each store, and a follower whose address leads to the old store first.
type twoStores struct {
	old, young, follower *Client
	address
}

func withTwoStores(t *testing.T, test func(t *testing.T, s *twoStores)) {
	bubble(t, func(t *testing.T, node *raft.Node, store *Store) {
		s := &twoStores{old: newClient(t, Watchable(node, store)), young: newClient(t, Watchable(startNodes(t, "a")))}
		s.follower = newClient(t, &s.address)
		s.target.Store(s.old)
		test(t, s)
	})
}

// write puts each letter as a key, at a revision of its own.
func write(t *testing.T, c *Client, keys, value string) {
	for _, key := range keys {
		_, err := c.Put(t.Context(), string(key), []byte(value))
		require.NoError(t, err)
	}
}

// collect runs a watch. Its result lets some seconds pass, and returns the values so far, and the error.
func collect(watch iter.Seq2[Event, error]) func() (string, error) {
	type seen struct {
		values string
		err    error
	}
	var last atomic.Pointer[seen]
	last.Store(&seen{})
	go func() {
		for e, err := range watch {
			last.Store(&seen{last.Load().values + string(e.KV.Value), err})
		}
	}()
	synctest.Wait()
	return func() (string, error) {
		time.Sleep(3 * shortWait)
		return last.Load().values, last.Load().err
	}
}

func TestWatchEndsAtAReplacedStore(t *testing.T) {
	for name, keys := range map[string]string{
		"empty": "", "behind": "k", "other value": "xkx", "ahead with other value": "xkxxk", "ahead without the key": "xxxxx",
	} {
		t.Run(name, func(t *testing.T) {
			withTwoStores(t, func(t *testing.T, s *twoStores) {
				write(t, s.old, "xkx", "old")
				write(t, s.young, keys, "young")
				seen := collect(s.follower.Watch(t.Context(), Key("k"), 0))
				s.target.Store(s.young)
				values, err := seen()
				require.Empty(t, values)
				require.ErrorIs(t, err, ErrReplaced)
				require.ErrorIs(t, err, ErrCompacted, "programs that know only this error read again")
				require.ErrorAs(t, err, new(*CompactedError))
				require.ErrorContains(t, err, fmt.Sprint("this store is at revision ", len(keys)))
			})
		})
	}
}

func TestWatchGoesOnAtAStoreWithTheSameKeys(t *testing.T) {
	withTwoStores(t, func(t *testing.T, s *twoStores) {
		write(t, s.old, "xkx", "1")
		write(t, s.young, "yky", "1")
		seen := collect(s.follower.Watch(t.Context(), Key("k"), 1))
		s.target.Store(s.young)
		write(t, s.young, "k", "2")
		values, err := seen()
		require.NoError(t, err)
		require.Equal(t, "12", values)
	})
}

func TestWatchNoticesAReplacedStoreThatHasCompactedItsRevision(t *testing.T) {
	withTwoStores(t, func(t *testing.T, s *twoStores) {
		write(t, s.old, "kx", "old")
		write(t, s.young, "kxxxx", "young")
		require.NoError(t, s.young.Compact(t.Context(), 5))
		seen := collect(s.follower.Watch(t.Context(), Key("k"), 0))
		s.target.Store(s.young)
		_, err := seen()
		require.ErrorIs(t, err, ErrReplaced)
	})
}

func TestWatchEndsAtARestoredStore(t *testing.T) {
	withTwoStores(t, func(t *testing.T, s *twoStores) {
		write(t, s.old, "k", "saved")
		view, err := s.old.Freeze(t.Context())
		require.NoError(t, err)
		defer view.Close()
		var saved bytes.Buffer
		_, err = view.Write(t.Context(), 0, &saved)
		require.NoError(t, err)
		require.NoError(t, s.young.Restore(t.Context(), &saved, 1000))
		write(t, s.old, "k", "lost")
		seen := collect(s.follower.Watch(t.Context(), Key("k"), 0))
		s.target.Store(s.young)
		_, err = seen()
		require.ErrorIs(t, err, ErrCompacted)
	})
}

func TestWatchAfterNoticesAStoreThatWasReplacedSinceTheRead(t *testing.T) {
	withTwoStores(t, func(t *testing.T, s *twoStores) {
		write(t, s.old, "ab", "1")
		write(t, s.young, "abc", "3")
		read, revision, err := s.follower.Range(t.Context(), Get{Descending: true})
		require.NoError(t, err)
		write(t, s.old, "c", "2")
		values, err := collect(s.old.WatchAfter(t.Context(), Span{}, revision, read.KVs))()
		require.NoError(t, err)
		require.Equal(t, "2", values)
		values, err = collect(s.young.WatchAfter(t.Context(), Span{}, revision, read.KVs))()
		require.ErrorIs(t, err, ErrReplaced)
		require.Empty(t, values)
	})
}

func TestWatchAfterNamesIncompleteKeysAsACause(t *testing.T) {
	withTwoStores(t, func(t *testing.T, s *twoStores) {
		write(t, s.old, "ab", "1")
		write(t, s.young, "ab", "2")
		watchAfter := func(g Get) func() (string, error) {
			read, revision, err := s.follower.Range(t.Context(), g)
			require.NoError(t, err)
			return collect(s.follower.WatchAfter(t.Context(), Span{}, revision, read.KVs))
		}
		for _, g := range []Get{{KeysOnly: true}, {Limit: 1}} {
			_, err := watchAfter(g)()
			require.ErrorIs(t, err, ErrReplaced)
			require.ErrorContains(t, err, "incomplete")
		}
		seen := watchAfter(Get{})
		write(t, s.old, "a", "3")
		_, err := seen()
		require.NoError(t, err)
		write(t, s.young, "a", "4")
		s.target.Store(s.young)
		_, err = seen()
		require.ErrorContains(t, err, "another history", "the old store has confirmed the keys")
	})
}

// lagging answers waiting queries from an empty replica for a while, and all other queries from the cluster.
type lagging struct {
	coterie.Replica
	behind *Store
	until  time.Time
}

func (l lagging) Read(ctx context.Context, query []byte) ([]byte, error) {
	if l.behind.Ask(query) != nil && time.Now().Before(l.until) {
		return l.behind.Query(query)
	}
	return l.Replica.Read(ctx, query)
}

func TestAReplicaThatLagsIsNoReplacedStore(t *testing.T) {
	withTwoStores(t, func(t *testing.T, s *twoStores) {
		write(t, s.old, "k", "1")
		k, err := s.old.Get(t.Context(), "k")
		require.NoError(t, err)
		c := newClient(t, lagging{s.old.replica, newLog(t, Config{}).s, time.Now().Add(time.Second)})
		seen := collect(c.WatchAfter(t.Context(), Key("k"), k.Mod, []KV{k}))
		there, err := c.Await(t.Context(), Turn{Key: "k", Revision: k.Create})
		require.NoError(t, err)
		require.True(t, there)
		write(t, s.old, "k", "2")
		values, err := seen()
		require.NoError(t, err)
		require.Equal(t, "2", values)
	})
}

func TestAwaitAndLeaseEndAtAReplacedStore(t *testing.T) {
	withTwoStores(t, func(t *testing.T, s *twoStores) {
		lease, err := s.follower.KeepAlive(t.Context(), LeaseConfig{})
		require.NoError(t, err)
		write(t, s.old, "ab", "")
		for range 10 { // the indexes of the old log come again
			_, err := s.young.Grant(t.Context(), time.Hour)
			require.NoError(t, err)
		}
		time.AfterFunc(time.Minute, func() { s.target.Store(s.young) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		there, err := s.follower.Await(ctx, Turn{Key: "b", Spans: []Span{Key("a")}, Revision: 2})
		assert.NoError(t, err)
		assert.False(t, there)
		<-lease.Lost()
		require.ErrorIs(t, lease.Close(ctx), ErrNoLease)
	})
}

func slowDigest(v View, span Span) digest {
	var sum uint64
	for k := range v.All(span) {
		sum += k.hash()
	}
	return digestOf(sum)
}

// A wrong digest would end a healthy watch. So each replica must find the true digest or none, whatever it has compacted.
func TestDigestsAgreeWithTheKeysOnEveryReplica(t *testing.T) {
	testsize.Checks(t, 300, 20000)
	rapid.Check(t, func(t *rapid.T) {
		l := newLog(t, Config{HistorySize: rapid.SampledFrom([]int{2, 100}).Draw(t, "history")})
		l.s.bulk, l.s.segment = 2, rapid.IntRange(1, 12).Draw(t, "segment")
		span := drawSpan().Draw(t, "span")
		past := map[uint64]View{l.s.revision: l.s.View()}
		runCommands(t, l, func(_, _ []byte) { past[l.s.revision] = l.s.View() })
		restored := newLog(t, Config{})
		require.NoError(t, restored.s.Restore(bytes.NewReader(l.snapshot())))
		for revision, v := range past {
			for _, s := range []*Store{l.s, restored.s} {
				if got := s.digestBefore(span, position{revision: revision + 1}); got != 0 || revision >= s.oldest() {
					require.Equal(t, slowDigest(v, span), got, "revision %d", revision)
				}
			}
		}
	})
}

func TestFormatOfAWatchWithDigestsIsPinned(t *testing.T) {
	l := sampleStore(t)
	var got []byte
	for _, known := range []digest{0, 7} {
		q := query{kind: queryFollow, from: position{revision: 3}, digest: known}
		a, err := l.s.Query(q.encode())
		require.NoError(t, err)
		got = fmt.Appendf(got, "%x\n%x\n", q.encode(), a)
	}
	testkit.EqualGolden(t, "follow-1.golden", got)
}

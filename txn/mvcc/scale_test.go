package mvcc

import (
	"fmt"
	"maps"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/cputime"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/txn"
)

// soon fails a test whose work grew with the square of its size: it then takes minutes, and not a second.
func soon(t *testing.T, begun time.Duration) {
	t.Helper()
	require.Less(t, cputime.Since(begun), 30*time.Second)
}

// A reader that stays long keeps the versions since its begin, but does not slow down those that write them.
func TestHotKeyUnderALongReader(t *testing.T) {
	for _, level := range []Level{Serializable, Snapshot} {
		s := open(t, Config{Level: level})
		put(t, s, "n", "first")
		reader := s.Begin()
		begun := cputime.Used()
		n := testsize.N(100_000, 1_000_000)
		for i := range n {
			require.NoError(t, s.Update(ctx, func(tx *Tx) error {
				tx.Get("n")
				return tx.Put("n", strconv.AppendInt(nil, int64(i), 10))
			}))
		}
		soon(t, begun)
		require.Equal(t, "first", get(reader, "n"))
		require.NoError(t, reader.Abort(ctx, ""))
		put(t, s, "n", "a")
		put(t, s, "n", "b")
		require.LessOrEqual(t, versions(s, "n"), 2)
		require.LessOrEqual(t, s.Metrics().Remembered, 2)
	}
}

// Two loads at the same time, each of which looks whether a key is there before it writes it.
func TestConcurrentBulkLoads(t *testing.T) {
	s := open(t, Config{})
	a, b := s.Begin(), s.Begin()
	begun := cputime.Used()
	n := testsize.N(50_000, 500_000)
	for i := range n {
		for name, tx := range map[string]*Tx{"a": a, "b": b} {
			key := name + strconv.Itoa(i)
			tx.Get(key)
			require.NoError(t, tx.Put(key, nil))
		}
	}
	require.NoError(t, a.Commit(ctx, ""))
	require.NoError(t, b.Commit(ctx, ""))
	soon(t, begun)
	require.Equal(t, 2*n, s.Metrics().Keys)
}

// Many transactions that wait for their coordinators slow down neither each other nor the rest.
func TestManyPrepared(t *testing.T) {
	s := open(t, Config{})
	begun := cputime.Used()
	n := testsize.N(30_000, 300_000)
	for i := range n {
		prepare(t, s, txn.ID(fmt.Sprint(i)), func(tx *Tx) { require.NoError(t, tx.Put(fmt.Sprint(i), nil)) })
	}
	for i := range n {
		require.NoError(t, s.Commit(ctx, txn.ID(fmt.Sprint(i))))
	}
	soon(t, begun)
	require.Equal(t, n, s.Metrics().Keys)
}

// A promise to write a key that was deleted before, and is not written after all, leaves nothing behind.
func TestDeletedKeyAfterAnAbortedPromise(t *testing.T) {
	s := open(t, Config{})
	put(t, s, "k", "1")
	reader := s.Begin() // keeps the record until the promise
	require.NoError(t, s.Update(ctx, func(tx *Tx) error { return tx.Delete("k") }))
	prepare(t, s, "p", func(tx *Tx) { require.NoError(t, tx.Put("k", nil)) })
	require.NoError(t, reader.Abort(ctx, ""))
	put(t, s, "other", "1")
	require.NoError(t, s.Abort(ctx, "p"))
	put(t, s, "other", "2")
	put(t, s, "other", "3")
	require.Equal(t, 1, s.Metrics().Keys)
}

// The cost of a commit does not grow with the commits since its begin. An old reader does not walk all newer versions.
func TestOldTransactionsAmongManyCommits(t *testing.T) {
	for _, level := range []Level{Serializable, Snapshot} {
		s := open(t, Config{Level: level})
		put(t, s, "a", "", "hot", "first")
		const old = 2000
		var txs []*Tx
		for i := range old {
			tx := s.Begin()
			tx.Get("a")
			tx.Get(fmt.Sprint("missing", i))
			for range tx.Scan("a", "b") {
			}
			require.NoError(t, tx.Put(fmt.Sprint("new", i), nil))
			txs = append(txs, tx)
		}
		for i := range testsize.N(100_000, 1_000_000) {
			put(t, s, "hot", fmt.Sprint(i), fmt.Sprint("z", i%1000), "")
		}
		begun := cputime.Used()
		for _, tx := range txs {
			require.Equal(t, "first", get(tx, "hot"))
			require.NoError(t, tx.Commit(ctx, ""))
		}
		t.Logf("%v for a read and a commit", cputime.Since(begun)/old)
		if !testsize.Race() {
			require.Less(t, cputime.Since(begun), 2*time.Second)
		}
		put(t, s, "a", "")
		put(t, s, "a", "")
		require.LessOrEqual(t, s.Metrics().Remembered, 2)
	}
}

// The marks of ranges are those of the obvious list, as far as they matter, and nothing is left in the end.
func TestGapsAgreeWithAList(t *testing.T) {
	testsize.Checks(t, 1000, 100_000)
	rapid.Check(t, func(t *rapid.T) {
		var g gaps
		g.init()
		var all []stroke
		key := func(label string) string {
			return rapid.SampledFrom([]string{"a", "b", "c", "d", "e", "f"}).Draw(t, label)
		}
		mark, least := uint64(0), uint64(1)
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			if rapid.IntRange(0, 4).Draw(t, "forget") == 0 {
				least = rapid.Uint64Range(least, mark+1).Draw(t, "least")
				g.forget(least-1, least)
			} else {
				s := span{from: key("from"), open: rapid.IntRange(0, 5).Draw(t, "open") == 0}
				if !s.open {
					s.to = max(s.from, key("to"))
				}
				mark++
				g.paint(localWriter, s, mark)
				all = append(all, stroke{from: s.from, end: s.to + "\x00", open: s.open, mark: mark})
			}
			for _, k := range []string{"a", "aa", "b", "c", "cc", "d", "e", "f", "g"} {
				want := uint64(0)
				for _, s := range all {
					if s.mark >= least && s.from <= k && (s.open || k < s.end) {
						want = s.mark
					}
				}
				if got := g.at(k)[localWriter]; got != want && (want > 0 || got >= least) {
					t.Fatalf("%q has mark %d, want %d", k, got, want)
				}
			}
		}
		g.forget(mark, mark+1)
		require.Zero(t, g.len())
		require.Zero(t, g.lines[localWriter].begins.count)
	})
}

// The loop over a scan writes and scans again. Each scan shows the state as of its begin.
func TestNestedScansAgreeWithCopies(t *testing.T) {
	testsize.Checks(t, 300, 10_000)
	rapid.Check(t, func(rt *rapid.T) {
		s := open(t, Config{})
		put(t, s, "1", "old", "4", "old")
		tx, model, serial := s.Begin(), map[string]string{"1": "old", "4": "old"}, 0
		keys := rapid.Map(rapid.IntRange(0, 6), strconv.Itoa)
		var act func(depth int)
		act = func(depth int) {
			key := keys.Draw(rt, "key")
			switch serial++; rapid.IntRange(0, 2).Draw(rt, "kind") {
			case 0:
				model[key] = strconv.Itoa(serial)
				require.NoError(rt, tx.Put(key, []byte(model[key])))
			case 1:
				delete(model, key)
				require.NoError(rt, tx.Delete(key))
			default:
				want, got := maps.Clone(model), map[string]string{}
				maps.DeleteFunc(want, func(k, _ string) bool { return k < key })
				for k, value := range tx.Scan(key, "") {
					if got[k] = string(value); depth > 0 {
						act(depth - 1)
					}
				}
				require.Equal(rt, want, got)
			}
		}
		for range 20 {
			act(2)
		}
		require.Empty(rt, tx.scans)
	})
}

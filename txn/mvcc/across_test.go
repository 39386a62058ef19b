package mvcc

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/txn"
)

// across begins a transaction on two stores.
func across(t *testing.T, id txn.ID, a, b *Store) (onA, onB *Tx) {
	t.Helper()
	onA, err := a.Join(id)
	require.NoError(t, err)
	onB, err = b.Join(id)
	require.NoError(t, err)
	return onA, onB
}

// end asks the stores for their votes, and commits a transaction or aborts it.
func end(t *testing.T, id txn.ID, stores ...*Store) (committed bool) {
	t.Helper()
	committed = true
	for _, s := range stores {
		if vote, _ := s.Prepare(ctx, id); vote == txn.No {
			committed = false
		}
	}
	for _, s := range stores {
		if committed {
			require.NoError(t, s.Commit(ctx, id))
		} else {
			require.NoError(t, s.Abort(ctx, id))
		}
	}
	return committed
}

// Write skew (Berenson et al., 1995, A5B) whose two halves are on two stores, each of which sees one antidependency alone.
func TestWriteSkewAcrossStores(t *testing.T) {
	a, b := open(t, Config{}), open(t, Config{})
	put(t, a, "alice", "on")
	put(t, b, "bob", "on")
	firstA, firstB := across(t, "first", a, b)
	secondA, secondB := across(t, "second", a, b)
	require.Equal(t, "on", get(firstB, "bob"))
	require.NoError(t, firstA.Put("alice", []byte("off")))
	require.Equal(t, "on", get(secondA, "alice"))
	require.NoError(t, secondB.Put("bob", []byte("off")))
	first, second := end(t, "first", a, b), end(t, "second", a, b)
	require.False(t, first && second, "nobody is on call")
	require.True(t, first || second)
}

// A transaction that reads from two stores sees another one on both or on neither.
func TestFracturedReadAcrossStores(t *testing.T) {
	a, b := open(t, Config{}), open(t, Config{})
	put(t, a, "x", "0")
	put(t, b, "y", "0")
	writerA, writerB := across(t, "writer", a, b)
	require.NoError(t, writerA.Put("x", []byte("1")))
	require.NoError(t, writerB.Put("y", []byte("1")))
	early, err := b.Join("reader")
	require.NoError(t, err)
	require.Equal(t, "0", get(early, "y"))
	require.True(t, end(t, "writer", a, b))
	late, err := a.Join("reader")
	require.NoError(t, err)
	require.Equal(t, "1", get(late, "x"))
	require.False(t, end(t, "reader", a, b))
}

// Readers of one store do not hold up those that write what they read: not before a promise, nor after it.
func TestReadersBesideAPromise(t *testing.T) {
	s := open(t, Config{})
	put(t, s, "k", "0")
	read := func() {
		tx := s.Begin()
		require.Equal(t, "0", get(tx, "k"))
		require.NoError(t, tx.Commit(ctx, ""))
	}
	prepare(t, s, "p", func(tx *Tx) {
		require.NoError(t, tx.Put("k", []byte("1")))
		read()
	})
	read()
	require.NoError(t, s.Commit(ctx, "p"))
}

// spread is a transaction over two stores, of which the first holds the keys below "c".
type spread struct {
	script
	on     [2]*Tx
	phase  string // working, voting, committing, over
	stores []int  // to be asked or told next
}

// work does one step on the store of its key.
func (s *spread) work(t *rapid.T, stores []*Store, i int) {
	p := drawStep(t, i)
	n := 0
	if p.to = "c"; p.key >= "c" {
		n, p.to = 1, "e"
	}
	if s.on[n] == nil {
		var err error
		s.on[n], err = stores[n].Join(s.id)
		require.NoError(t, err)
		s.stores = append(s.stores, n)
	}
	s.tx = s.on[n]
	s.do(t, p)
}

// advance asks or tells one store, and reports whether the transaction is committed.
func (s *spread) advance(t *rapid.T, stores []*Store, told *[]int) (committed bool) {
	n := s.stores[0]
	s.stores = s.stores[1:]
	if s.phase == "committing" {
		require.NoError(t, stores[n].Commit(ctx, s.id))
	} else {
		vote, err := stores[n].Prepare(ctx, s.id)
		switch vote {
		case txn.Yes:
			*told = append(*told, n)
		case txn.No:
			require.ErrorIs(t, err, ErrConflict)
			for _, store := range stores {
				require.NoError(t, store.Abort(ctx, s.id))
			}
			s.phase = "over"
			return false
		case txn.ReadOnly:
		}
	}
	if len(s.stores) > 0 {
		return false
	}
	if s.phase == "voting" && len(*told) > 0 {
		s.phase, s.stores = "committing", *told
		return false
	}
	s.phase = "over"
	return true
}

// Transactions over two stores and inside one, whose steps, votes and commits come in any order: what commits is
// serializable over both, by trying all orders.
func TestSerializableAcrossStoresByDefinition(t *testing.T) {
	testsize.Checks(t, 800, 200_000)
	rapid.Check(t, func(t *rapid.T) {
		initial := map[string]string{"a": "a0", "d": "d0"}
		stores := make([]*Store, 2)
		for i, key := range []string{"a", "d"} {
			s, err := Open(Config{})
			require.NoError(t, err)
			defer s.Close()
			require.NoError(t, s.Update(ctx, func(tx *Tx) error { return tx.Put(key, []byte(key+"0")) }))
			s.bounds = drawBounds(t)
			stores[i] = s
		}
		var open []*spread
		told := map[txn.ID]*[]int{}
		var committed []*script
		for i := 0; i < 5 || len(open) > 0; i++ {
			if len(told) < 5 && (len(open) == 0 || rapid.IntRange(0, 5).Draw(t, "begin") == 0) {
				s := &spread{phase: "working", script: script{id: txn.ID(fmt.Sprint("t", i))}}
				told[s.id] = new([]int)
				open = append(open, s)
			}
			if len(open) == 0 {
				break
			}
			s := rapid.SampledFrom(open).Draw(t, "who")
			switch {
			case s.phase != "working":
				if s.advance(t, stores, told[s.id]) {
					committed = append(committed, &s.script)
				}
			case len(s.stores) == 0 || i < 40 && rapid.IntRange(0, 3).Draw(t, "work") > 0:
				s.work(t, stores, i)
			case len(s.stores) == 1 && rapid.Bool().Draw(t, "alone"):
				s.phase = "over"
				reader := len(s.tx.writes) == 0 // sees one store, and waits for no decision
				if err := s.tx.Commit(ctx, s.id); !errors.Is(err, ErrConflict) && !reader {
					require.NoError(t, err)
					committed = append(committed, &s.script)
				}
			default:
				s.phase = "voting"
			}
			open = slices.DeleteFunc(open, func(s *spread) bool { return s.phase == "over" })
		}
		last := contents(t, stores[0])
		maps.Copy(last, contents(t, stores[1]))
		if !serial(initial, last, committed) {
			for _, s := range committed {
				t.Log(s.id, s.steps)
			}
			t.Fatalf("no serial order, from %v to %v", initial, last)
		}
	})
}

package locking

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/txntest"
)

var ctx = context.Background()

func open(t *testing.T, cfg Config) *Store {
	t.Helper()
	s, err := Open(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// eachPolicy runs f in a bubble, in which a deadlock fails the test.
func eachPolicy(t *testing.T, f func(t *testing.T, s *Store)) {
	t.Helper()
	for _, policy := range []Policy{WoundWait, WaitDie, Detect} {
		synctest.Test(t, func(t *testing.T) { f(t, open(t, Config{Policy: policy})) })
	}
}

func read(tx *Tx, key string) error {
	_, _, err := tx.Get(ctx, key)
	return err
}

func put(tx *Tx, key string) error { return tx.Put(ctx, key, []byte(key)) }

func keysOf(s *Store) []string { return slices.Collect(s.data.keys.From("")) }

// last runs the last operation of a transaction and its commit, until they end or block.
func last(tx *Tx, op func(*Tx, string) error, key string) chan error {
	done := make(chan error, 1)
	go func() { done <- errors.Join(op(tx, key), tx.Commit(ctx)) }()
	synctest.Wait()
	return done
}

func TestTwoReadersThatBothWriteDoNotHang(t *testing.T) {
	eachPolicy(t, func(t *testing.T, s *Store) {
		old, young := s.Begin(), s.Begin()
		require.NoError(t, errors.Join(read(old, "k"), read(young, "k")))
		first, second := last(old, put, "k"), last(young, put, "k")
		require.NoError(t, <-first)
		require.ErrorIs(t, <-second, ErrConflict)
	})
}

// See facebook/rocksdb#13575.
func TestOwnLockIsNoDeadlock(t *testing.T) {
	eachPolicy(t, func(t *testing.T, s *Store) {
		holder, writer, reader := s.Begin(), s.Begin(), s.Begin()
		if s.cfg.Policy == WaitDie {
			holder, reader = reader, holder
		}
		require.NoError(t, read(holder, "k"))
		second, third := last(writer, put, "k"), last(reader, read, "k")
		require.NoError(t, put(holder, "k"))
		_, err := holder.ScanForUpdate(ctx, "", "")
		require.NoError(t, errors.Join(err, holder.Commit(ctx), <-second, <-third))
	})
}

func TestPolicyCountsTheQueue(t *testing.T) {
	for _, order := range [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		eachPolicy(t, func(t *testing.T, s *Store) {
			all := []*Tx{s.Begin(), s.Begin(), s.Begin()}
			a, b, c := all[order[0]], all[order[1]], all[order[2]]
			require.NoError(t, errors.Join(read(a, "x"), put(c, "y")))
			// c conflicts with no holder of x, but queues behind b.
			done := map[*Tx]chan error{b: last(b, put, "x"), c: last(c, read, "x"), a: last(a, put, "y")}
			require.NoError(t, <-done[all[0]], "the oldest transaction wins")
			want := ErrConflict
			if s.cfg.Policy == WoundWait && b == all[2] {
				want = nil // c is older than b and passes it
			}
			require.ErrorIs(t, errors.Join(<-done[all[1]], <-done[all[2]]), want)
		})
	}
}

func TestOlderTransactionPassesWaitersWithoutWoundingThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, Config{})
		holder, old, young := s.Begin(), s.Begin(), s.Begin()
		require.NoError(t, put(holder, "k"))
		remove := func(tx *Tx, key string) error { return tx.Delete(ctx, key) }
		second, first := last(young, remove, "k"), last(old, put, "k")
		require.NoError(t, errors.Join(holder.Commit(ctx), <-first, <-second))
		require.Zero(t, s.Metrics().Keys, "the younger transaction commits last")
	})
}

func TestDetectAbortsNoBystanderOfALongQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, Config{Policy: Detect})
		old, young := s.Begin(), s.Begin()
		require.NoError(t, errors.Join(put(old, "hot"), put(young, "other")))
		var survivors []chan error
		for i := range 160 {
			tx := s.Begin()
			require.NoError(t, put(tx, fmt.Sprint(i)))
			survivors = append(survivors, last(tx, put, "hot"))
		}
		survivors = append(survivors, last(old, put, "other"))
		require.ErrorIs(t, put(young, "hot"), ErrConflict)
		for _, done := range survivors {
			require.NoError(t, <-done)
		}
	})
}

func TestRetryKeepsItsFirstAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, Config{})
		old := s.Begin()
		var young *Tx
		require.NoError(t, s.Update(ctx, func(tx *Tx) error {
			require.NoError(t, put(tx, "k"))
			if young == nil {
				young = s.Begin()
				require.NoError(t, errors.Join(<-last(old, put, "k"), put(young, "k")))
			}
			return nil
		}))
		require.ErrorIs(t, young.Err(), ErrConflict)
	})
}

// See cmu-db/bustub#217.
func TestWoundedWritesNothingAndPreparedCannotBeWounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, Config{})
		old := s.Begin()
		wounded, _ := s.JoinAt("wounded", time.Now().Add(time.Second))
		prepared, _ := s.JoinAt("prepared", time.Now().Add(time.Second))
		require.NoError(t, errors.Join(put(wounded, "a"), put(prepared, "b"), read(old, "a")))
		require.ErrorIs(t, put(wounded, "c"), ErrConflict)
		_, err := s.Join("wounded")
		require.ErrorIs(t, err, ErrConflict)
		for id, want := range map[txn.ID]txn.Vote{"wounded": txn.No, "prepared": txn.Yes, "unknown": txn.No} {
			vote, _ := s.Prepare(ctx, id)
			require.Equal(t, want, vote)
		}
		done := last(old, read, "b")
		require.Empty(t, done)
		require.NoError(t, errors.Join(s.Commit(ctx, "prepared"), <-done))
		require.Equal(t, []string{"b"}, keysOf(s))
	})
}

func TestJoinedTransactionsDoNotDeadlockAcrossStores(t *testing.T) {
	a, b := open(t, Config{}), open(t, Config{})
	oneA, _ := a.Join("one")
	twoB, _ := b.Join("two")
	twoA, _ := a.Join("two")
	oneB, _ := b.Join("one")
	require.Equal(t, compareAge(oneA, twoA), compareAge(oneB, twoB))
}

func TestRangeLocksStopPhantoms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, Config{})
		reader := s.Begin()
		_, err := reader.Scan(ctx, "b", "d")
		require.NoError(t, errors.Join(err, <-last(s.Begin(), put, "a"), <-last(s.Begin(), put, "d")))
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		require.ErrorIs(t, s.Begin().Put(short, "b", nil), context.DeadlineExceeded)
		inside := last(s.Begin(), put, "c")
		require.Empty(t, inside)
		require.NoError(t, errors.Join(reader.Commit(ctx), <-inside))
		require.Zero(t, s.Metrics().Locked)
	})
}

// randomOperation makes one call, and returns a function that repeats and checks the call on a model.
func randomOperation(t *testing.T, rng *rand.Rand, tx *Tx) func(model map[string][]byte) {
	key, to, value := fmt.Sprint(rng.IntN(6)), fmt.Sprint(rng.IntN(7)), fmt.Append(nil, rng.Int())
	switch kind := rng.IntN(8); kind {
	case 0, 1:
		tx.Put(ctx, key, value)
		return func(model map[string][]byte) { model[key] = value }
	case 2:
		tx.Delete(ctx, key)
		return func(model map[string][]byte) { delete(model, key) }
	case 3, 4:
		var got map[string][]byte
		if entries, err := tx.scan(ctx, claim{key, to, true, kind == 3}); err == nil {
			got = maps.Collect(entries)
		}
		return func(model map[string][]byte) {
			want := maps.Clone(model)
			maps.DeleteFunc(want, func(k string, _ []byte) bool { return k < key || k >= to })
			assert.Equal(t, want, got)
		}
	}
	got, _, _ := tx.Get(ctx, key)
	return func(model map[string][]byte) { assert.Equal(t, model[key], got) }
}

func TestRandomTransactionsAreSerialInCommitOrder(t *testing.T) {
	eachPolicy(t, func(t *testing.T, s *Store) {
		model := map[string][]byte{}
		var mu sync.Mutex
		try := func(rng *rand.Rand, tx *Tx) error {
			var checks []func(map[string][]byte)
			for range 4 {
				checks = append(checks, randomOperation(t, rng, tx))
				time.Sleep(time.Duration(rng.IntN(1e6)))
			}
			mu.Lock()
			defer mu.Unlock()
			if err := tx.Commit(ctx); err != nil {
				return err
			}
			for _, check := range checks {
				check(model)
			}
			return nil
		}
		var wg sync.WaitGroup
		for seed := range uint64(8) {
			wg.Go(func() {
				rng := rand.New(rand.NewPCG(seed, 1))
				for range testsize.N(100, 5000) {
					for tx := s.Begin(); try(rng, tx) != nil; {
						assert.NoError(t, tx.Retry(ctx))
					}
				}
			})
		}
		wg.Wait()
		require.Equal(t, model, s.data.values)
		require.Zero(t, s.Metrics().Locked)
	})
}

// crashing fails at one point before or after a record.
type crashing struct {
	host.MemoryJournal
	left int
}

func (j *crashing) Append(records ...[]byte) error {
	for _, rec := range records {
		if j.left--; j.left == 0 {
			return io.EOF
		}
		j.MemoryJournal.Append(rec)
		if j.left--; j.left == 0 {
			return io.EOF
		}
	}
	return nil
}

func TestCrashAtEverySave(t *testing.T) {
	states := []string{"[] []", "[a b] []", "[a b] [p]", "[b c] [p]", "[b c p q] []"}
	for point := 1; ; point++ {
		journal := &crashing{left: point}
		s := open(t, Config{Journal: journal, CheckpointBytes: 1})
		part, _ := s.Join("p")
		require.NoError(t, errors.Join(put(part, "p"), put(part, "q"), read(part, "r")))
		first := s.Update(ctx, func(tx *Tx) error { return errors.Join(put(tx, "a"), put(tx, "b")) })
		_, second := s.Prepare(ctx, "p")
		third := s.Update(ctx, func(tx *Tx) error { return errors.Join(tx.Delete(ctx, "a"), put(tx, "c")) })
		results := []error{first, second, third, s.Commit(ctx, "p")}
		s.Close()

		s = open(t, Config{Journal: journal})
		ids, _ := s.Prepared(ctx)
		require.Equal(t, 3*len(ids), s.Metrics().Locked)
		failed := slices.IndexFunc(results, func(err error) bool { return err != nil })
		if failed < 0 {
			require.Equal(t, states[4], fmt.Sprint(keysOf(s), ids))
			t.Logf("%d points tried", point-1)
			return
		}
		require.ErrorIs(t, results[failed], coterie.ErrUnknownOutcome)
		require.Contains(t, states[failed:failed+2], fmt.Sprint(keysOf(s), ids))
	}
}

func TestBadInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, Config{})
		tx := s.Begin()
		require.ErrorIs(t, put(tx, strings.Repeat("k", MaxKeyBytes+1)), coterie.ErrTooLarge)
		require.ErrorIs(t, tx.Put(ctx, "k", make([]byte, MaxTxBytes)), coterie.ErrTooLarge)
		require.NoError(t, tx.Commit(ctx))
		require.ErrorIs(t, read(tx, "k"), ErrEnded)
		require.ErrorIs(t, s.View(ctx, func(tx *Tx) error { return put(tx, "k") }), ErrReadOnly)
		require.Panics(t, func() { s.Update(ctx, func(tx *Tx) error { panic(put(tx, "k")) }) })
		require.Zero(t, s.Metrics())
		require.NoError(t, put(s.Begin(), "k"))
		waiter := last(s.Begin(), put, "k")
		require.NoError(t, s.Close())
		require.ErrorIs(t, <-waiter, coterie.ErrClosed)
		_, err := decodeRecord([]byte{format + 1})
		require.ErrorAs(t, err, new(*coterie.FormatError))
	})
}

var sampleRecord = record{"id", map[string]write{"k": {value: []byte("v")}}, []claim{{"a", "z", true, false}}}

func TestGoldenFormats(t *testing.T) { txntest.Golden(t, "format1.hex", sampleRecord.encode()) }

func FuzzRecord(f *testing.F) {
	f.Add(sampleRecord.encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		var journal host.MemoryJournal
		journal.Append(data)
		_, malformed := decodeRecord(data)
		_, err := Open(Config{Journal: &journal})
		require.Equal(t, malformed == nil, err == nil)
	})
}

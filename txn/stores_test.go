package txn_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/mvcc"
)

// transaction is a transaction of any store.
type transaction struct {
	get    func(key string) ([]byte, error) // of a key that exists
	put    func(key string, value []byte) error
	delete func(key string) error                                   // nil if the store has no scans
	scan   func(from, to string) (iter.Seq2[string, []byte], error) // nil if the store has no scans
	commit func() error
	abort  func()
}

func ofMVCC(ctx context.Context, tx *mvcc.Tx) transaction {
	return transaction{
		get:    func(key string) ([]byte, error) { value, _ := tx.Get(key); return value, nil },
		put:    tx.Put,
		delete: tx.Delete,
		scan:   func(from, to string) (iter.Seq2[string, []byte], error) { return tx.Scan(from, to), nil },
		commit: func() error { return tx.Commit(ctx, "") },
		abort:  func() { tx.Abort(ctx, "") },
	}
}

func ofLocking(ctx context.Context, tx *locking.Tx) transaction {
	return transaction{
		get:    func(key string) ([]byte, error) { value, _, err := tx.Get(ctx, key); return value, err },
		put:    func(key string, value []byte) error { return tx.Put(ctx, key, value) },
		delete: func(key string) error { return tx.Delete(ctx, key) },
		scan:   func(from, to string) (iter.Seq2[string, []byte], error) { return tx.Scan(ctx, from, to) },
		commit: func() error { return tx.Commit(ctx) },
		abort:  tx.Abort,
	}
}

// participant is a store that takes part in transactions across nodes.
type participant struct {
	txn.Recoverer
	io.Closer
	join  func(txn.ID) (transaction, error)
	begin func() transaction
}

// patient returns a context that ends a wait for a lock.
func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// eachParticipant gives f a function that opens the store on one journal. Each write makes a checkpoint due, or none does.
func eachParticipant(t *testing.T, f func(t *testing.T, open func() participant)) {
	for name, open := range map[string]func(*testing.T, coterie.Journal, int) (participant, error){
		"mvcc": func(t *testing.T, journal coterie.Journal, checkpointBytes int) (participant, error) {
			s, err := mvcc.Open(mvcc.Config{Journal: journal, CheckpointBytes: checkpointBytes})
			join := func(id txn.ID) (transaction, error) { tx, err := s.Join(id); return ofMVCC(t.Context(), tx), err }
			return participant{s, s, join, func() transaction { return ofMVCC(t.Context(), s.Begin()) }}, err
		},
		"locking": func(t *testing.T, journal coterie.Journal, checkpointBytes int) (participant, error) {
			s, err := locking.Open(locking.Config{Journal: journal, CheckpointBytes: checkpointBytes})
			join := func(id txn.ID) (transaction, error) { tx, err := s.Join(id); return ofLocking(t.Context(), tx), err }
			return participant{s, s, join, func() transaction { return ofLocking(patient(t), s.Begin()) }}, err
		},
	} {
		for _, checkpointBytes := range []int{0, 1} {
			t.Run(fmt.Sprint(name, "/checkpoints=", checkpointBytes), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					journal := new(host.MemoryJournal)
					f(t, func() participant {
						p, err := open(t, journal, checkpointBytes)
						require.NoError(t, err)
						t.Cleanup(func() { p.Close() })
						return p
					})
				})
			})
		}
	}
}

// work writes the key that has the name of the transaction.
func (p participant) work(id txn.ID) error {
	tx, err := p.join(id)
	if err != nil {
		return err
	}
	return tx.put(string(id), []byte("joined"))
}

func (p participant) write(key string) error {
	tx := p.begin()
	defer tx.abort()
	return errors.Join(tx.put(key, []byte("local")), tx.commit())
}

func (p participant) prepare(t *testing.T, id txn.ID) {
	require.NoError(t, p.work(id))
	vote, err := p.Prepare(t.Context(), id)
	require.NoError(t, err)
	require.Equal(t, txn.Yes, vote)
}

func TestWorkAfterAnAbortCannotCommit(t *testing.T) {
	eachParticipant(t, func(t *testing.T, open func() participant) {
		ctx, p := t.Context(), open()
		require.NoError(t, errors.Join(p.work("begun"), p.work("open at Close")))
		p.prepare(t, "prepared")
		aborted := []txn.ID{"begun", "prepared", "not begun"}
		for _, id := range aborted {
			require.NoError(t, p.Abort(ctx, id))
		}
		for range 4 {
			for _, id := range aborted {
				require.ErrorIs(t, p.work(id), txn.ErrUnknown, id)
				vote, _ := p.Prepare(ctx, id)
				require.Equal(t, txn.No, vote, id)
			}
			require.NoError(t, p.Close())
			p, aborted = open(), append(aborted, "open at Close")
			require.NoError(t, errors.Join(p.write("k"), p.write("k")))
		}
	})
}

func TestWorkAfterARejectedPrepareCannotCommit(t *testing.T) {
	for _, writes := range []bool{false, true} {
		s, err := mvcc.Open(mvcc.Config{})
		require.NoError(t, err)
		tx, err := s.Join("loser")
		require.NoError(t, err)
		if tx.Get("k"); writes {
			require.NoError(t, tx.Put("debit", nil))
		}
		require.NoError(t, s.Update(t.Context(), func(tx *mvcc.Tx) error { return tx.Put("k", nil) }))
		_, err = s.Prepare(t.Context(), "loser")
		require.ErrorIs(t, err, mvcc.ErrConflict)
		_, err = s.Join("loser")
		require.ErrorIs(t, err, txn.ErrUnknown)
	}
}

func TestCleanCloseKeepsPreparedTransactions(t *testing.T) {
	eachParticipant(t, func(t *testing.T, open func() participant) {
		ctx, p := t.Context(), open()
		require.NoError(t, p.work("open"))
		p.prepare(t, "commits")
		p.prepare(t, "aborts")
		for range 3 {
			require.NoError(t, errors.Join(p.write("other"), p.Close()))
			p = open()
			ids, err := p.Prepared(ctx)
			require.NoError(t, err)
			require.ElementsMatch(t, []txn.ID{"commits", "aborts"}, ids)
			require.ErrorIs(t, p.write("commits"), txn.ErrAborted, "the transaction holds its key")
		}
		require.NoError(t, errors.Join(p.Commit(ctx, "commits"), p.Abort(ctx, "aborts"), p.Close()))
		seen, err := scanAll(open().begin())
		require.NoError(t, err)
		require.Equal(t, "commits=joined other=local ", seen)
	})
}

func scanAll(tx transaction) (seen string, err error) {
	entries, err := tx.scan("", "")
	if err != nil {
		return "", err
	}
	for key, value := range entries {
		seen += fmt.Sprintf("%s=%s ", key, value)
	}
	return seen, nil
}

// A batch job scans a narrow range for each key that it writes, and takes the first key of a wide range.
func TestScanDoesNotCopyTheWritesOfItsTransaction(t *testing.T) {
	eachParticipant(t, func(t *testing.T, open func() participant) {
		p := open()
		bytesPerKey := func(keys int) uint64 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			tx := p.begin()
			defer tx.abort()
			for i := range keys {
				key := fmt.Sprintf("%06d", i)
				require.NoError(t, tx.put(key, nil))
				for _, c := range []struct{ from, to, first string }{{key, key + "z", key}, {"", "", "000000"}} {
					entries, err := tx.scan(c.from, c.to)
					require.NoError(t, err)
					first := ""
					for first = range entries {
						break
					}
					require.Equal(t, c.first, first)
				}
			}
			runtime.ReadMemStats(&after)
			return (after.TotalAlloc - before.TotalAlloc) / uint64(keys)
		}
		require.Less(t, bytesPerKey(1000), 2*bytesPerKey(100))
	})
}

func TestScanSkipsTheKeysThatItsLoopAdds(t *testing.T) {
	eachParticipant(t, func(t *testing.T, open func() participant) {
		p := open()
		require.NoError(t, p.write("b"))
		tx := p.begin()
		require.NoError(t, errors.Join(tx.put("a", nil), tx.put("c", nil)))
		for _, want := range []string{"a b c ", "a a+ b b+ c c+ "} {
			entries, err := tx.scan("", "")
			require.NoError(t, err)
			seen := ""
			for key := range entries {
				seen += key + " "
				require.NoError(t, errors.Join(tx.put(key+"+", nil), tx.put("c", nil)))
			}
			require.Equal(t, want, seen)
		}
	})
}

// Each step of a scan over a long key allocates, so the allocations count the steps.
func TestScanSkipsTheJobsThatItsTransactionHasTaken(t *testing.T) {
	eachParticipant(t, func(t *testing.T, open func() participant) {
		const jobs = 500
		p, job := open(), func(i int) string { return fmt.Sprintf("%040d", i) }
		tx := p.begin()
		for i := range jobs {
			require.NoError(t, tx.put(job(2*i), nil))
		}
		require.NoError(t, tx.commit())
		tx = p.begin()
		defer tx.abort()
		take := func() (taken string) {
			entries, err := tx.scan("", "")
			require.NoError(t, err)
			for taken = range entries {
				break
			}
			require.NoError(t, tx.delete(taken))
			return taken
		}
		require.Less(t, testing.AllocsPerRun(jobs-2, func() { take() }), 50.0)

		require.NoError(t, errors.Join(tx.put(job(6), nil), tx.put(job(7), nil)))
		require.Equal(t, []string{job(6), job(7), job(2*jobs - 2)}, []string{take(), take(), take()})
	})
}

func TestLoopOverAScanMayDeleteAndUpdate(t *testing.T) {
	eachParticipant(t, func(t *testing.T, open func() participant) {
		p, keys := open(), []string{"a", "b", "c", "d", "e", "f"}
		for _, key := range keys {
			require.NoError(t, p.write(key))
		}
		for _, own := range []string{"a", "c", "f"} {
			tx := p.begin()
			require.NoError(t, tx.put(own, nil))
			entries, err := tx.scan("", "")
			require.NoError(t, err)
			var seen []string
			for key := range entries {
				seen = append(seen, key)
				require.NoError(t, errors.Join(tx.put(key, nil), tx.delete(key)))
			}
			require.Equal(t, keys, seen)
			tx.abort()
		}
	})
}

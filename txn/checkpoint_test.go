package txn_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/mvcc"
)

// durableStore is a store of package mvcc or locking. A nil value stands for a missing key.
type durableStore struct {
	set   func(key string, value []byte) error
	get   func(key string) []byte
	close func() error
}

type openStore func(journal coterie.Journal, checkpointBytes int) durableStore

func eachDurableStore(t *testing.T, test func(t *testing.T, open openStore)) {
	for name, open := range map[string]func(*testing.T, coterie.Journal, int) durableStore{"mvcc": openMVCC, "locking": openLocking} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				test(t, func(journal coterie.Journal, bytes int) durableStore { return open(t, journal, bytes) })
			})
		})
	}
}

func openMVCC(t *testing.T, journal coterie.Journal, checkpointBytes int) durableStore {
	s, err := mvcc.Open(mvcc.Config{Journal: journal, CheckpointBytes: checkpointBytes})
	require.NoError(t, err)
	return durableStore{
		set: func(key string, value []byte) error {
			return s.Update(context.Background(), func(tx *mvcc.Tx) error {
				if value == nil {
					return tx.Delete(key)
				}
				return tx.Put(key, value)
			})
		},
		get: func(key string) []byte {
			value, _ := s.Get(key)
			return value
		},
		close: s.Close,
	}
}

func openLocking(t *testing.T, journal coterie.Journal, checkpointBytes int) durableStore {
	ctx := context.Background()
	s, err := locking.Open(locking.Config{Journal: journal, CheckpointBytes: checkpointBytes})
	require.NoError(t, err)
	return durableStore{
		set: func(key string, value []byte) error {
			return s.Update(ctx, func(tx *locking.Tx) error {
				if value == nil {
					return tx.Delete(ctx, key)
				}
				return tx.Put(ctx, key, value)
			})
		},
		get: func(key string) (value []byte) {
			require.NoError(t, s.View(ctx, func(tx *locking.Tx) (err error) {
				value, _, err = tx.Get(ctx, key)
				return err
			}))
			return value
		},
		close: s.Close,
	}
}

// overlap runs writers that never pause together. Each writer makes a number of steps.
func overlap(writers, steps int, step func(writer, n int)) {
	var all sync.WaitGroup
	for writer := range writers {
		all.Go(func() {
			for n := range steps {
				time.Sleep(time.Duration(writer+1) * 500 * time.Microsecond)
				step(writer, n)
			}
		})
	}
	all.Wait()
}

func TestJournalStaysShortWhileWritersOverlap(t *testing.T) {
	eachDurableStore(t, func(t *testing.T, open openStore) {
		const checkpointBytes = 8 << 10
		tape := &fakes.Tape{Sync: 5 * time.Millisecond}
		s := open(tape, checkpointBytes)
		overlap(4, 500, func(writer, _ int) { assert.NoError(t, s.set(fmt.Sprint(writer), make([]byte, 200))) })
		require.NoError(t, s.close())
		require.Less(t, tape.Longest, 2*checkpointBytes)
	})
}

// Each process saves one change. The changes add up to a checkpoint, but the replayed state does not count as a change.
func TestCheckpointsKeepTheirSpacingAcrossRestarts(t *testing.T) {
	eachDurableStore(t, func(t *testing.T, open openStore) {
		const keys, size, changes = 20, 1000, 200
		tape := new(fakes.Tape)
		for n := range changes {
			s := open(tape, 1)
			require.NoError(t, s.set(fmt.Sprint(n%keys), make([]byte, size)))
			require.NoError(t, s.close())
		}
		require.Less(t, tape.Longest, 4*keys*size, "two states, and the changes between them")
		require.Less(t, tape.Written, 3*changes*size)
	})
}

// Each checkpoint comes when the only key is deleted, so it has no data to write.
func TestJournalOfAnEmptyStoreStaysShort(t *testing.T) {
	eachDurableStore(t, func(t *testing.T, open openStore) {
		tape := new(fakes.Tape)
		s := open(tape, 150)
		key := string(make([]byte, 100))
		for range 100 {
			require.NoError(t, s.set(key, []byte("v")))
			require.NoError(t, s.set(key, nil))
			synctest.Wait()
		}
		require.NoError(t, s.close())
		require.Less(t, tape.Longest, 1000)
	})
}

func TestCommitsGoOnDuringACheckpoint(t *testing.T) {
	eachDurableStore(t, func(t *testing.T, open openStore) {
		tape := &fakes.Tape{Sync: 5 * time.Millisecond}
		s := open(tape, 1)
		for n := range 16 {
			require.NoError(t, s.set(fmt.Sprint(n), make([]byte, 1<<20)))
		}
		var longest time.Duration
		for range 200 {
			began := time.Now()
			require.NoError(t, s.set("hot", make([]byte, 100<<10)))
			longest = max(longest, time.Since(began))
		}
		require.NoError(t, s.close())
		require.Greater(t, tape.First, 16, "a checkpoint of the whole state has ended")
		require.LessOrEqual(t, longest, 4*tape.Sync)
	})
}

// Keys change and go between the chunks of checkpoints. A journal may keep more than requested, from any record on.
func TestStateSurvivesChangesDuringCheckpoints(t *testing.T) {
	eachDurableStore(t, func(t *testing.T, open openStore) {
		const writers, keysOfWriter = 4, 8
		tape := &fakes.Tape{Sync: 5 * time.Millisecond}
		s := open(tape, 1)
		var want [writers * keysOfWriter][]byte
		overlap(writers, 25, func(writer, n int) {
			random := rand.New(rand.NewPCG(uint64(writer), uint64(n)))
			key := writer + writers*random.IntN(keysOfWriter)
			want[key] = nil
			if random.IntN(3) > 0 {
				want[key] = bytes.Repeat([]byte{byte(n)}, 150<<10)
			}
			assert.NoError(t, s.set(fmt.Sprint(key), want[key]))
		})
		require.NoError(t, s.close())
		require.Greater(t, tape.Keeps, 2)
		for first := range tape.First + 1 {
			again := open(tape.From(first), 0)
			for key, value := range want {
				require.True(t, bytes.Equal(value, again.get(fmt.Sprint(key))), "key %d, from record %d", key, first)
			}
			require.NoError(t, again.close())
		}
	})
}

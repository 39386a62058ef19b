package groupcommit_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
)

const syncTime = 5 * time.Millisecond

// store saves records, and writes one checkpoint when the test sets state.
type store struct {
	mu       sync.Mutex
	log      *groupcommit.Writer[[]byte]
	added    [][]byte
	state    groupcommit.State
	failures int
}

func newStore(journal coterie.Journal) *store {
	s := new(store)
	s.log = groupcommit.New(groupcommit.Config[[]byte]{
		Journal: journal, Mutex: &s.mu,
		Write: func(records [][]byte) error { return s.log.Append(records, 0) },
		Checkpoint: func() groupcommit.State {
			state := s.state
			s.state = nil
			return state
		},
		Fail: func(err error) error {
			s.failures++
			return fmt.Errorf("store: %w", err)
		},
	})
	return s
}

func (s *store) add(record []byte) *groupcommit.Batch {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.added = append(s.added, record)
	return s.log.Add(record)
}

func (s *store) commit(record []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.added = append(s.added, record)
	s.log.Queue(record)
	return s.log.Sync()
}

func (s *store) drain() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Drain()
}

// chunks returns a state of equal chunks.
func chunks(count, size int) groupcommit.State {
	return func(yield func([][]byte) bool) [][]byte {
		for range count {
			if !yield([][]byte{make([]byte, size)}) {
				return nil
			}
		}
		return [][]byte{[]byte("end")}
	}
}

// A caller waits for the rest of the running sync and for its own sync, however many callers follow.
func TestCallerWaitsOnlyForItsOwnSync(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pauses := rapid.SliceOfN(rapid.Int64Range(0, int64(2*syncTime)), 1, 100).Draw(t, "pauses")
		rapid.SyncTest(t, func(t *rapid.T) {
			tape := &fakes.Tape{Sync: syncTime}
			s := newStore(tape)
			waits, errs := make([]time.Duration, len(pauses)), make([]error, len(pauses))
			var callers sync.WaitGroup
			for i, pause := range pauses {
				time.Sleep(time.Duration(pause))
				callers.Go(func() {
					began := time.Now()
					if pause%2 == 0 {
						errs[i] = s.commit([]byte{byte(i)})
					} else {
						errs[i] = s.add([]byte{byte(i)}).Wait(context.Background())
					}
					waits[i] = time.Since(began)
				})
			}
			callers.Wait()
			require.NoError(t, errors.Join(errs...))
			for _, wait := range waits {
				require.True(t, syncTime <= wait && wait <= 2*syncTime, wait)
			}
			require.NoError(t, s.drain())
			require.Equal(t, s.added, tape.Records)
		})
	})
}

func TestFailureIsFinal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		journal := &fakes.GatedJournal{Gate: make(chan error)}
		s := newStore(journal)
		first := s.add([]byte("a"))
		synctest.Wait()
		second := s.add([]byte("b"))
		journal.Gate <- errors.New("disk full")
		for _, batch := range []*groupcommit.Batch{first, second, s.add([]byte("c"))} {
			require.EqualError(t, batch.Wait(t.Context()), "store: disk full")
		}
		require.EqualError(t, s.drain(), "store: disk full")
		require.EqualError(t, s.commit([]byte("d")), "store: disk full")
		require.Equal(t, 1, s.failures)
	})
}

func TestItemIsWrittenAfterItsCallerHasGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tape := &fakes.Tape{Sync: syncTime}
		s := newStore(tape)
		ctx, cancel := context.WithTimeout(t.Context(), syncTime/2)
		defer cancel()
		require.ErrorIs(t, s.add([]byte("a")).Wait(ctx), context.DeadlineExceeded)
		require.NoError(t, s.drain())
		require.Len(t, tape.Records, 1)
	})
}

// A chunk that failed is not durable. If the Writer went on to release the older records, the state would be lost.
func TestFailedCheckpointReleasesNothing(t *testing.T) {
	for good := range 4 {
		synctest.Test(t, func(t *testing.T) {
			journal := &fakes.GatedJournal{Gate: make(chan error, 10)}
			require.NoError(t, journal.MemoryJournal.Append([]byte("old")))
			for range good {
				journal.Gate <- nil
			}
			journal.Gate <- errors.New("disk full")
			close(journal.Gate)
			s := newStore(journal)
			s.state = chunks(2, 10)
			s.add([]byte("a"))
			require.EqualError(t, s.drain(), "store: disk full")
			var records []string
			require.NoError(t, journal.Replay(func(record []byte) error { records = append(records, string(record)); return nil }))
			require.Len(t, records, 1+good)
			require.Equal(t, "old", records[0])
		})
	}
}

func TestCheckpointAndLoadShareTheJournal(t *testing.T) {
	const count, size = 100, 1000
	for _, recordSize := range []int{1, 10 * size} {
		synctest.Test(t, func(t *testing.T) {
			tape := &fakes.Tape{Sync: syncTime}
			require.NoError(t, tape.Append([]byte("old")))
			s := newStore(tape)
			s.state = chunks(count, size)
			var longest time.Duration
			for end := time.Now().Add(3 * count * syncTime); time.Now().Before(end); {
				began := time.Now()
				assert.NoError(t, s.add(make([]byte, recordSize)).Wait(t.Context()))
				longest = max(longest, time.Since(began))
			}
			require.NoError(t, s.drain())
			require.LessOrEqual(t, longest, 3*syncTime, "the chunks between two batches share a sync")
			require.Equal(t, 1, tape.First, "the checkpoint has ended, and keeps the records between its chunks")
			bytes := 0
			for i := 1; string(tape.Records[i]) != "end"; i++ {
				bytes += len(tape.Records[i])
			}
			require.LessOrEqual(t, bytes, 2*count*size+recordSize)
		})
	}
}

// panicking is a journal whose Append panics after the time of a sync.
type panicking struct{ coterie.Journal }

func (panicking) Append(...[]byte) error {
	time.Sleep(syncTime)
	panic("disk")
}

func TestPanicOfTheJournalInACallFailsTheWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(panicking{})
		var first sync.WaitGroup
		first.Go(func() { assert.PanicsWithValue(t, "disk", func() { _ = s.commit([]byte("a")) }) })
		synctest.Wait()
		require.ErrorContains(t, s.commit([]byte("b")), "panicked")
		first.Wait()
		require.ErrorContains(t, s.drain(), "panicked")
		require.Equal(t, 1, s.failures)
	})
}

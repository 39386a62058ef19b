package lock

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/host"
)

var update = flag.Bool("update", false, "write the golden files again")

func newFence(t require.TestingT, j coterie.Journal) *Fence {
	f, err := NewFence(FenceConfig{Journal: j})
	require.NoError(t, err)
	return f
}

// A holder is paused for longer than its lease, another one acquires and writes, the first one goes on: its token is
// too low (Kleppmann, "How to do distributed locking", 2016).
func TestFenceRejectsThePausedHolder(t *testing.T) {
	f := newFence(t, nil)
	require.NoError(t, f.Check("x", 33))
	require.NoError(t, f.Check("x", 33), "a holder writes more than once")
	require.NoError(t, f.Check("x", 34))
	err := f.Check("x", 33)
	require.ErrorIs(t, err, ErrStale)
	stale := (*StaleError)(nil)
	require.ErrorAs(t, err, &stale)
	require.Equal(t, StaleError{Name: "x", Token: 33, Seen: 34}, *stale)
	require.NoError(t, f.Check("y", 1), "names have tokens of their own")
	require.EqualValues(t, 34, f.Seen("x"))
	require.ErrorIs(t, f.Check("z", 0), ErrStale, "who has no token has no lock")
	require.ErrorIs(t, f.Guard("z", 0, nil), ErrStale)
	require.Len(t, f.names, 2, "what is rejected leaves nothing behind")
}

func TestFenceGuardsTheWrite(t *testing.T) {
	f := newFence(t, nil)
	var next, last atomic.Uint64
	var inside, writes atomic.Int64
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 200 {
				token := next.Add(1)
				runtime.Gosched()
				err := f.Guard("x", token, func() error {
					assert.EqualValues(t, 1, inside.Add(1), "two write at once")
					assert.Less(t, last.Swap(token), token, "an older token wrote later")
					runtime.Gosched()
					inside.Add(-1)
					writes.Add(1)
					return f.Guard("y", 1, func() error { return nil }) // other names need not wait
				})
				if err != nil {
					assert.ErrorIs(t, err, ErrStale)
				}
			}
		})
	}
	wg.Wait()
	require.NotZero(t, writes.Load())
	newest := f.Seen("x")
	require.ErrorIs(t, f.Guard("x", newest-1, func() error { panic("written") }), ErrStale)
	mine := errors.New("mine")
	require.ErrorIs(t, f.Guard("x", newest+1, func() error { return mine }), mine)
	require.Equal(t, newest+1, f.Seen("x"), "a write that failed may have been done")
}

func TestFenceSurvivesARestart(t *testing.T) {
	dir := t.TempDir()
	open := func() *wal.Log {
		log, err := wal.Open(wal.Config{Dir: dir, Owner: "resource"})
		require.NoError(t, err)
		return log
	}
	log := open()
	require.NoError(t, newFence(t, log).Check("x", 34))
	require.NoError(t, log.Close())
	log = open()
	defer log.Close()
	f := newFence(t, log)
	require.ErrorIs(t, f.Check("x", 33), ErrStale)
	require.NoError(t, f.Check("x", 34))
}

// failing is a Journal whose disk is full.
type failing struct{ host.MemoryJournal }

var errFull = errors.New("disk full")

func (*failing) Append(...[]byte) error { return errFull }

func TestFenceThatCannotRemember(t *testing.T) {
	f := newFence(t, &failing{})
	require.ErrorIs(t, f.Check("x", 1), errFull)
	require.ErrorIs(t, f.Check("x", 1), errFull, "a journal's error is final")
	require.ErrorIs(t, f.Guard("x", 2, func() error { panic("written") }), errFull)
	require.Zero(t, f.Seen("x"))
}

// journal keeps a few more records than it is asked to.
type journal struct {
	records [][]byte
	slack   int
}

func (j *journal) Replay(f func([]byte) error) error {
	for _, r := range j.records {
		if err := f(r); err != nil {
			return err
		}
	}
	return nil
}

func (j *journal) Append(records ...[]byte) error {
	j.records = append(j.records, records...)
	return nil
}

func (j *journal) Keep(newest int) error {
	j.records = j.records[max(0, len(j.records)-newest-j.slack):]
	return nil
}

func (j *journal) Close() error { return nil }

func fenceRecords() [][]byte {
	j := &journal{}
	f, _ := NewFence(FenceConfig{Journal: j}) // an empty journal gives no error
	for i := range 65 {
		if err := f.Check([]string{"x", "a longer name"}[i%2], uint64(1000+i)); err != nil {
			panic(err)
		}
	}
	records := j.records
	return [][]byte{{fenceFormat, kindSeen, 1, 'x', 0xe8, 7}, records[0]}
}

func TestFenceGolden(t *testing.T) {
	records := fenceRecords()
	path := filepath.Join("testdata", "fence.golden")
	got := slices.Concat(wire.AppendBytes(nil, records[0]), wire.AppendBytes(nil, records[1]))
	if *update {
		require.NoError(t, os.MkdirAll("testdata", 0o755))
		require.NoError(t, os.WriteFile(path, got, 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, want, got, "a format may change with a CHANGELOG line only")
	f := newFence(t, &journal{records: records})
	require.EqualValues(t, 1064, f.Seen("x"))
	require.EqualValues(t, 1063, f.Seen("a longer name"))
	_, err = NewFence(FenceConfig{Journal: &journal{records: [][]byte{{fenceFormat + 1}}}})
	newer := (*coterie.FormatError)(nil)
	require.ErrorAs(t, err, &newer)
	require.Equal(t, coterie.FormatError{What: "fence record", Got: fenceFormat + 1, Max: fenceFormat}, *newer)
}

func FuzzFenceRecord(f *testing.F) {
	for _, r := range fenceRecords() {
		f.Add(r)
	}
	f.Add([]byte{fenceFormat, kindSummary, 0xff, 0xff, 0xff, 0xff, 7})
	f.Fuzz(func(t *testing.T, record []byte) {
		fence := &Fence{names: map[string]*fenced{}}
		if err := fence.replay(record); err != nil {
			require.Empty(t, fence.names, "a bad record changed something")
			return
		}
		for name, n := range fence.names {
			require.Equal(t, n.seen, fence.Seen(name))
		}
	})
}

func TestFenceChecksWithoutAllocation(t *testing.T) {
	f := newFence(t, nil)
	require.NoError(t, f.Check("x", 1))
	require.Zero(t, testing.AllocsPerRun(100, func() {
		if f.Check("x", 1) != nil {
			t.Fatal("refused")
		}
	}))
}

// While the disk is busy with one name, tokens of other names are admitted that need no record, and rejected. Those that need
// one share the next write.
func TestFenceBesideASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := &fakes.GatedJournal{Gate: make(chan error, 1)}
		f := newFence(t, j)
		j.Gate <- nil
		require.NoError(t, f.Check("a", 5))
		var slow sync.WaitGroup
		slow.Go(func() { assert.NoError(t, f.Check("b", 7)) })
		synctest.Wait()
		require.NoError(t, f.Check("a", 5))
		require.ErrorIs(t, f.Check("a", 4), ErrStale)
		require.ErrorIs(t, f.Check("b", 6), ErrStale, "a larger token is on its way")
		require.Zero(t, f.Seen("b"))
		for i := range 100 {
			slow.Go(func() { assert.NoError(t, f.Check(fmt.Sprint("c", i), 1)) })
			slow.Go(func() { assert.NoError(t, f.Check("b", 7)) })
		}
		synctest.Wait()
		j.Gate <- nil
		synctest.Wait()
		j.Gate <- nil
		slow.Wait()
		require.EqualValues(t, 7, f.Seen("b"))

		for token := range uint64(200) {
			slow.Go(func() { assert.NoError(t, f.Check("b", 8+token)) })
			synctest.Wait()
		}
		close(j.Gate)
		slow.Wait()
		summaries := 0
		require.NoError(t, j.Replay(func(record []byte) error {
			if record[1] == kindSummary {
				summaries++
			}
			return nil
		}))
		require.Equal(t, 1, summaries, "the callers of one batch share a summary")
	})
}

// A name that is no longer used is removed, also from the journal. A name in use stays, though its token stays the same.
func TestFenceForgetsUnusedNames(t *testing.T) {
	for _, j := range []*journal{nil, {}} {
		synctest.Test(t, func(t *testing.T) {
			cfg := FenceConfig{Retain: time.Hour}
			if j != nil {
				cfg.Journal = j
			}
			f, err := NewFence(cfg)
			require.NoError(t, err)
			for i := range 1000 {
				require.NoError(t, f.Check(fmt.Sprint("order/", i), 1))
			}
			require.NoError(t, f.Check("kept", 5))
			for token := range uint64(3000) {
				time.Sleep(10 * time.Second)
				require.NoError(t, f.Check("kept", 5))
				require.NoError(t, f.Check("new", token+1))
			}
			require.ErrorIs(t, f.Check("kept", 4), ErrStale)
			require.Len(t, f.names, 2)
			if j != nil {
				require.Less(t, len(j.records), 100)
				f, err = NewFence(cfg)
				require.NoError(t, err)
				require.EqualValues(t, 5, f.Seen("kept"))
				require.EqualValues(t, 3000, f.Seen("new"))
			}
		})
	}
	_, err := NewFence(FenceConfig{Retain: -1})
	require.ErrorContains(t, err, "FenceConfig.Retain")
}

// A journal of many names is shortened by records of bounded length.
func TestFenceSummariesAreShort(t *testing.T) {
	j := &journal{}
	f := newFence(t, j)
	longest := 0
	for i := range uint64(20_000) {
		require.NoError(t, f.Check(fmt.Sprint("order/", i), i+1))
	}
	for i := range uint64(60_000) {
		require.NoError(t, f.Check("report", i+1))
		longest = max(longest, len(j.records[len(j.records)-1]))
	}
	require.Less(t, longest, 2*summaryBytes)
	require.LessOrEqual(t, len(j.records), 2*20_001+1)
	f = newFence(t, j)
	for i := range uint64(20_000) {
		require.Equal(t, i+1, f.Seen(fmt.Sprint("order/", i)))
	}
}

func TestSeenShowsAnAcceptedTokenWhileANewerOneIsSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, newer := newFence(t, &fakes.SlowJournal{Sync: time.Second}), make(chan error, 1)
		time.AfterFunc(time.Millisecond, func() { newer <- f.Check("a", 2) })
		require.NoError(t, f.Check("a", 1))
		seen := f.Seen("a")
		require.NoError(t, <-newer)
		require.Equal(t, []uint64{1, 2}, []uint64{seen, f.Seen("a")})
	})
}

// A name expires and is used again with a smaller token. A restart then finds both records, and the larger token wins.
// The journal must keep that token, although its record is the older one.
func TestFenceKeepsTheLargerTokenOfAReusedName(t *testing.T) {
	seen := func(name string, token uint64) []byte { return appendToken([]byte{fenceFormat, kindSeen}, name, token) }
	fillsSummary := strings.Repeat("x", summaryBytes)
	j := &journal{records: [][]byte{seen("reused", 13), seen(fillsSummary, 1), seen("other", 1), seen("reused", 4)}}
	f := newFence(t, j)
	require.ErrorIs(t, f.Check("reused", 12), ErrStale)
	require.NoError(t, f.Check("reused", 13))
	for token := uint64(1); j.records[len(j.records)-1][1] != kindSummary; token++ {
		require.NoError(t, f.Check("busy", token))
	}
	require.EqualValues(t, 13, newFence(t, j).Seen("reused"))
}

package wal

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// replay reads all of a journal.
func replay(t *testing.T, j coterie.Journal) []string {
	t.Helper()
	var got []string
	require.NoError(t, j.Replay(func(r []byte) error {
		got = append(got, string(r))
		return nil
	}))
	return got
}

func mustOpen(t *testing.T, cfg Config) *Log {
	t.Helper()
	l, err := Open(cfg)
	require.NoError(t, err)
	return l
}

func TestReopenGivesBackWhatWasAppended(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, Config{Dir: dir, Owner: "a", SegmentSize: minSegmentSize})
	var want, wantB []string
	b := l.Stream("b")
	for i := range 300 {
		want = append(want, fmt.Sprint("record ", i))
		require.NoError(t, l.Append([]byte(want[i])))
		wantB = append(wantB, fmt.Sprint("b", i), "")
		require.NoError(t, b.Append([]byte(wantB[2*i]), nil))
	}
	require.Equal(t, want, replay(t, l))
	require.Equal(t, wantB, replay(t, b))
	require.Greater(t, l.Metrics().Segments, 2)
	require.NoError(t, l.Close())
	require.ErrorIs(t, l.Append(nil), coterie.ErrClosed)

	l = mustOpen(t, Config{Dir: dir, Owner: "a", SegmentSize: minSegmentSize})
	require.Nil(t, l.Recovery().Torn)
	require.Equal(t, want, replay(t, l))
	require.Equal(t, wantB, replay(t, l.Stream("b")))
	require.NoError(t, l.Keep(3))
	require.NoError(t, l.Stream("b").Keep(1))
	require.Less(t, l.Metrics().Segments, 3)
	require.Equal(t, want[297:], replay(t, l))
	require.NoError(t, l.Append([]byte("more")))
	require.NoError(t, l.Close())

	l = mustOpen(t, Config{Dir: dir, Owner: "a", SegmentSize: minSegmentSize})
	require.Equal(t, append(want[297:], "more"), replay(t, l))
	require.Equal(t, wantB[599:], replay(t, l.Stream("b")))
	require.NoError(t, l.Close())
}

func TestOpenRejectsAnotherNodesLog(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, Config{Dir: dir, Owner: "a"})
	_, err := Open(Config{Dir: dir, Owner: "a"})
	require.ErrorIs(t, err, ErrLocked)
	require.NoError(t, l.Close())
	_, err = Open(Config{Dir: dir, Owner: "b"})
	var owner *OwnerError
	require.ErrorAs(t, err, &owner)
	require.Equal(t, OwnerError{Dir: dir, Owner: "a", Want: "b"}, *owner)
	require.NoError(t, mustOpen(t, Config{Dir: dir, Owner: "a"}).Close())
}

func TestConfigErrorsNameTheField(t *testing.T) {
	for field, cfg := range map[string]Config{
		"Config.Dir":         {},
		"Config.Owner":       {Dir: "x", Owner: coterie.NodeID(make([]byte, maxOwner+1))},
		"Config.SegmentSize": {Dir: "x", SegmentSize: minSegmentSize - 1},
	} {
		_, err := Open(cfg)
		require.ErrorContains(t, err, field)
	}
	_, err := Open(Config{Dir: "/dev/null/x"})
	require.Error(t, err)
}

// A host closes its journal; the stream can be taken again, in the same process, while the log is open.
func TestStreamIsTakenAgain(t *testing.T) {
	l := mustOpen(t, Config{Dir: t.TempDir()})
	s := l.Stream("s")
	require.Equal(t, "s", s.Name())
	require.NoError(t, s.Append([]byte("one")))
	require.NoError(t, s.Close())
	require.NoError(t, s.Close())
	require.ErrorIs(t, s.Append([]byte("two")), coterie.ErrClosed)
	require.ErrorIs(t, s.Keep(1), coterie.ErrClosed)
	require.ErrorIs(t, s.Replay(nil), coterie.ErrClosed)
	s = l.Stream("s")
	require.Equal(t, []string{"one"}, replay(t, s))
	require.NoError(t, s.Append([]byte("two")))
	require.Equal(t, []string{"one", "two"}, replay(t, s))

	long := l.Stream(string(make([]byte, maxName+1)))
	require.ErrorContains(t, long.Append([]byte("x")), "256 bytes")
	require.Error(t, long.Keep(1))
	require.Error(t, long.Replay(nil))
	require.NoError(t, long.Close())
	require.Empty(t, long.Name())
	require.Error(t, s.Keep(-1))
	require.NoError(t, s.Keep(5))
	require.NoError(t, s.Keep(0))
	require.Empty(t, replay(t, s))
	require.NoError(t, s.Append())
	require.NoError(t, s.Append([]byte("three")))
	require.Equal(t, []string{"three"}, replay(t, s))
	require.NoError(t, l.Close())
}

// Replay returns the error of its function as it is, stops there, and gives records that stay as they are.
func TestReplayHandsRecordsOver(t *testing.T) {
	l := mustOpen(t, Config{Dir: t.TempDir(), SegmentSize: 256 << 10})
	var want [][]byte
	for i := range 100 {
		want = append(want, fmt.Appendf(nil, "%d %0*d", i, i*200, 0))
		require.NoError(t, l.Append(want[i]))
	}
	var got [][]byte
	require.NoError(t, l.Replay(func(r []byte) error {
		got = append(got, r)
		_ = append(r, "must not reach the next"...)
		return nil
	}))
	require.Equal(t, want, got)
	n := 0
	err := l.Replay(func([]byte) error {
		if n++; n == 3 {
			return io.ErrNoProgress
		}
		return nil
	})
	require.Equal(t, io.ErrNoProgress, err)
	require.Equal(t, 3, n)
	require.NoError(t, l.Close())
}

// Damage that comes while the log is open is found by Replay.
func TestReplayFindsDamage(t *testing.T) {
	mem := vfs.NewMem()
	l := mustOpen(t, Config{Dir: "d", fs: mem})
	require.NoError(t, l.Append([]byte("one"), []byte("two")))
	mem.Edit(l.segments[0].path, func(b []byte) []byte {
		b[l.head.off-1] ^= 1
		return b
	})
	var got []string
	err := l.Replay(func(r []byte) error { got = append(got, string(r)); return nil })
	var corrupt *CorruptionError
	require.ErrorAs(t, err, &corrupt)
	require.Equal(t, l.head.off-headSize-3, corrupt.Offset)
	require.ErrorContains(t, err, corrupt.Segment)
	require.Equal(t, []string{"one"}, got)
}

// Replay holds one chunk of the log at a time.
func TestReplayNeedsConstantMemory(t *testing.T) {
	l := mustOpen(t, Config{Dir: t.TempDir(), NoSync: true})
	for range 64 {
		require.NoError(t, l.Append(make([]byte, 512<<10)))
	}
	require.NoError(t, l.Close())
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	l = mustOpen(t, Config{Dir: l.cfg.Dir, NoSync: true})
	peak := uint64(0)
	require.NoError(t, l.Replay(func([]byte) error {
		runtime.GC()
		runtime.ReadMemStats(&after)
		peak = max(peak, after.HeapAlloc)
		return nil
	}))
	require.Less(t, peak, before.HeapAlloc+4<<20)
	require.NoError(t, l.Close())
}

// A log that is idle after a large record does not hold the buffers it was written from.
func TestLargeRecordIsLetGo(t *testing.T) {
	l := mustOpen(t, Config{Dir: t.TempDir(), NoSync: true})
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	require.NoError(t, l.Append(make([]byte, 32<<20)))
	runtime.GC()
	runtime.ReadMemStats(&after)
	require.Less(t, after.HeapAlloc, before.HeapAlloc+4<<20)
	require.NoError(t, l.Close())
}

// One append makes a run of records that is longer than a chunk. Replay starts, stops and finds damage inside the run.
func TestRunOfRecords(t *testing.T) {
	const count, recordBytes = 6000, 50
	mem := vfs.NewMem()
	cfg := Config{Dir: "d", fs: mem}
	l := mustOpen(t, cfg)
	var records [][]byte
	var want []string
	for i := range count {
		want = append(want, fmt.Sprintf("%0*d", recordBytes, i))
		records = append(records, []byte(want[i]))
	}
	require.NoError(t, l.Append(records...))
	end := l.head.off
	require.NoError(t, l.Close())
	l = mustOpen(t, cfg)
	require.Equal(t, uint64(count), l.Recovery().Records)
	require.Equal(t, int64(count*(headSize+recordBytes)), l.Metrics().LiveSize)
	require.Equal(t, want, replay(t, l))
	require.NoError(t, l.Keep(count-100))
	require.Equal(t, want[100:], replay(t, l))

	given := 0
	require.Equal(t, io.ErrShortWrite, l.Replay(func([]byte) error {
		if given++; given == 500 {
			return io.ErrShortWrite
		}
		return nil
	}))
	require.Equal(t, 500, given)

	const behind = 1000 // the damaged record and the records behind it
	damaged := end - behind*(headSize+recordBytes)
	mem.Edit(l.segments[0].path, func(b []byte) []byte { b[damaged+headSize] ^= 1; return b })
	given = 0
	var bad *CorruptionError
	require.ErrorAs(t, l.Replay(func([]byte) error { given++; return nil }), &bad)
	require.Equal(t, damaged, bad.Offset)
	require.Equal(t, count-100-behind, given)
	require.NoError(t, l.Close())
	_, err := Open(cfg)
	require.ErrorAs(t, err, &bad)
	require.Equal(t, damaged, bad.Offset)
}

// The inner loop over a run must notice each bit, also in the crc fields, and the error must name the record.
func TestReplayFindsEachFlippedBitInARun(t *testing.T) {
	mem := vfs.NewMem()
	l := mustOpen(t, Config{Dir: "d", fs: mem, SegmentSize: minSegmentSize})
	want := []string{"first", "", "\x00\x00\x00\x00", "fourth", "last"}
	var records [][]byte
	for _, record := range want {
		records = append(records, []byte(record))
	}
	require.NoError(t, l.Append(records...))
	end := l.head.off
	for i, record := range slices.Backward(want) {
		start := end - int64(headSize+len(record))
		for bit := 8 * start; bit < 8*end; bit++ {
			flip := func(b []byte) []byte { b[bit/8] ^= 1 << (bit % 8); return b }
			mem.Edit(l.segments[0].path, flip)
			given := []string{}
			var bad *CorruptionError
			require.ErrorAs(t, l.Replay(func(r []byte) error { given = append(given, string(r)); return nil }), &bad)
			require.Equal(t, start, bad.Offset)
			require.Equal(t, want[:i], given)
			mem.Edit(l.segments[0].path, flip)
		}
		end = start
	}
	require.Equal(t, want, replay(t, l))
	require.NoError(t, l.Close())
}

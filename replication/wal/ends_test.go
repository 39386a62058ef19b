package wal

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/internal/vfs"
)

const endsOfD = "d/" + endsName

func TestGoldenEnds(t *testing.T) {
	want := ends{first: 3, last: 7, offset: 1000}
	got, ok := decodeEnds(golden(t, "ends.hex", want.encode()))
	require.True(t, ok)
	require.Equal(t, want, got)
}

// The log has the segments 2 to 4, and Keep has released segment 1.
func TestOpenNamesAMissingEnd(t *testing.T) {
	for _, closed := range []bool{true, false} {
		for _, c := range []struct {
			removed []uint64
			named   uint64
		}{{[]uint64{2}, 2}, {[]uint64{2, 3}, 2}, {[]uint64{4}, 4}, {[]uint64{2, 3, 4}, 2}} {
			fs, cfg := watched(minSegmentSize)
			cfg.NoSync = false
			l := mustOpen(t, cfg)
			for range 4 {
				require.NoError(t, l.Append(make([]byte, 3000)))
			}
			require.NoError(t, l.Keep(3))
			if closed {
				require.NoError(t, l.Close())
			}
			fs.Crash(never)
			for _, number := range c.removed {
				require.NoError(t, fs.Remove(l.path(number)))
			}
			for range 2 { // the first rejection leaves the evidence
				corrupt := rejection(t, cfg)
				require.Equal(t, l.path(c.named), corrupt.Segment, "closed %v, removed %v", closed, c.removed)
				require.ErrorContains(t, corrupt, "segment is missing")
				require.ErrorContains(t, corrupt, "restore a backup")
			}
		}
	}
}

func TestSegmentThatNoStreamNeedsMayBeMissing(t *testing.T) {
	fs, cfg := watched(minSegmentSize)
	l := mustOpen(t, cfg)
	require.NoError(t, l.Append(make([]byte, 3000)))
	require.NoError(t, l.Keep(0))
	require.NoError(t, l.Append(make([]byte, 3001)))
	require.NoError(t, l.Close())
	require.NoError(t, fs.Remove(l.path(1)))
	require.Equal(t, []string{string(make([]byte, 3001))}, replay(t, mustOpen(t, cfg)))
}

// shortRecords opens a log, and gives each of 50 records a sync of its own.
func shortRecords(t *testing.T, cfg Config) *Log {
	t.Helper()
	l := mustOpen(t, cfg)
	for i := range 50 {
		require.NoError(t, l.Append(fmt.Appendf(nil, "record %03d", i)))
	}
	return l
}

func zeroFrom(mem *vfs.Mem, path string, offset int64) {
	mem.Edit(path, func(b []byte) []byte { clear(b[offset:]); return b })
}

func TestClosedLogNoticesAZeroedEndOfAnyLength(t *testing.T) {
	mem := vfs.NewMem()
	cfg := Config{Dir: "d", SegmentSize: minSegmentSize, fs: mem}
	l := shortRecords(t, cfg)
	end := l.head.off
	require.NoError(t, l.Close())
	for from := int64(headerSize); from < end; from += 7 {
		damaged := mem.Clone()
		zeroFrom(damaged, l.path(1), from)
		cfg.fs = damaged
		corrupt := rejection(t, cfg)
		require.Equal(t, l.path(1), corrupt.Segment)
		require.Less(t, corrupt.Offset, end)
	}
}

// The package comment states this limit.
func TestUnclosedLogNoticesAZeroedEndOnlyBeforeItsLastOpen(t *testing.T) {
	mem := vfs.NewMem()
	cfg := Config{Dir: "d", SegmentSize: 16 << 10, fs: mem}
	shortRecords(t, cfg)
	mem.Crash(never)
	opened := mustOpen(t, cfg).head.off
	mem.Crash(never)
	l := shortRecords(t, cfg)
	mem.Crash(never)

	zeroFrom(mem, l.path(1), opened)
	require.Len(t, replay(t, mustOpen(t, Config{Dir: "d", fs: mem.Clone()})), 50)
	zeroFrom(mem, l.path(1), opened-1)
	rejection(t, cfg)
}

func TestRemovingTheFileOfTheEndsAcceptsTheLoss(t *testing.T) {
	fs, cfg := closedLog(t, 3)
	require.NoError(t, fs.Remove("d/"+segmentName(1)))
	rejection(t, cfg)
	require.NoError(t, fs.Remove(endsOfD))
	l := mustOpen(t, cfg)
	require.Len(t, replay(t, l), 2)

	fs.Crash(never)
	require.NoError(t, fs.Remove(l.path(2)))
	require.Equal(t, l.path(2), rejection(t, cfg).Segment, "Open has made the file again")
}

func TestDamagedFileOfTheEndsCostsOnlyTheCheck(t *testing.T) {
	for _, offset := range []int{0, 1, 8, 16, 24, 100, endsSize - 1} {
		fs, cfg := closedLog(t, 2)
		var log strings.Builder
		cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
		fs.Edit(endsOfD, func(b []byte) []byte { b[offset] ^= 4; return b })
		l := mustOpen(t, cfg)
		require.Len(t, replay(t, l), 2)
		require.Contains(t, log.String(), "the ends of the log are not checked")
		require.Equal(t, uint64(1), l.readEnds().first)
	}
}

// A copy-on-write file system needs a block even to overwrite the file.
func TestFullDiskStillOpensAndFreesSegments(t *testing.T) {
	for _, failing := range []string{"create", "write", "sync"} {
		fs, cfg := closedLog(t, 4)
		if failing == "create" {
			require.NoError(t, fs.Remove(endsOfD))
		}
		fs.Hook = func(op vfs.Op) *vfs.Fault {
			if op.Name == endsOfD && op.Kind == failing {
				return &vfs.Fault{Err: errInjected}
			}
			return nil
		}
		l := mustOpen(t, cfg)
		require.NoError(t, l.Keep(1))
		require.Equal(t, 1, l.Metrics().Segments)
		fs.Crash(never)
		require.Len(t, replay(t, mustOpen(t, cfg)), 1, failing)
	}
}

func FuzzEnds(f *testing.F) {
	f.Add(ends{first: 3, last: 7, offset: 1000}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if e, ok := decodeEnds(b); !ok && e != (ends{}) {
			t.Fatalf("a damaged file demands %+v", e)
		}
	})
}

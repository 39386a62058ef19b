package wal

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// countingFS counts the bytes that are read.
type countingFS struct {
	vfs.FS
	read atomic.Int64
}

type countingFile struct {
	vfs.File
	fs *countingFS
}

func (c *countingFS) Open(name string) (vfs.File, error) {
	f, err := c.FS.Open(name)
	return countingFile{f, c}, err
}

func (f countingFile) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	f.fs.read.Add(int64(n))
	return n, err
}

// Many streams that share a log, as the groups of a multi-Raft do, are replayed one by one at a start. What that reads
// is about as much as the log holds, not as much for each of them.
func TestReplayOfManyStreamsReadsTheLogOnce(t *testing.T) {
	const streams, records = 400, 20
	fs := &countingFS{FS: vfs.NewMem()}
	cfg := Config{Dir: "d", SegmentSize: 256 << 10, NoSync: true, fs: fs}
	l := mustOpen(t, cfg)
	for i := range records {
		for s := range streams {
			require.NoError(t, l.Stream(fmt.Sprint(s)).Append(fmt.Appendf(nil, "%d/%d %0100d", s, i, 0)))
		}
	}
	for _, when := range []string{"at once", "after a restart"} {
		size := l.Metrics().DiskSize
		fs.read.Store(0)
		for s := range streams {
			got := replay(t, l.Stream(fmt.Sprint(s)))
			require.Len(t, got, records)
			for i, r := range got {
				require.True(t, strings.HasPrefix(r, fmt.Sprintf("%d/%d ", s, i)), r)
			}
		}
		require.Less(t, fs.read.Load(), 6*size, when)
		require.NoError(t, l.Close())
		l = mustOpen(t, cfg)
	}
	require.NoError(t, l.Close())
}

// When many quiet streams hold the oldest segment, to say their records again reads that segment once, not for each.
func TestMoveOfManyStreamsReadsLittle(t *testing.T) {
	const streams = 500
	fs := &countingFS{FS: vfs.NewMem()}
	l := mustOpen(t, Config{Dir: "d", SegmentSize: 1 << 20, NoSync: true, fs: fs})
	for s := range streams {
		require.NoError(t, l.Stream(fmt.Sprint(s)).Append(fmt.Appendf(nil, "vote of %d", s)))
		require.NoError(t, l.Append(make([]byte, 1500)))
	}
	for l.Metrics().Moved < 2*streams {
		require.NoError(t, l.Append(make([]byte, 30_000)))
		require.NoError(t, l.Keep(1))
	}
	require.Less(t, fs.read.Load(), int64(4<<20))
	for s := range streams {
		require.Equal(t, []string{fmt.Sprint("vote of ", s)}, replay(t, l.Stream(fmt.Sprint(s))))
	}
	require.NoError(t, l.Close())
}

// Streams whose records lie near each other and far apart, in batches of one and of many streams, with Keeps, moves and
// restarts in the middle of a segment, agree with lists.
func TestManyStreamsAgreeWithLists(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	cfg := Config{Dir: "d", SegmentSize: 64 << 10, fs: vfs.NewMem()}
	l := mustOpen(t, cfg)
	said := make([][]string, 40) // what each stream was told and has not let go
	var moved uint64
	for range 150 {
		var all sync.WaitGroup
		for s := range said {
			if rng.IntN(40) < s { // the first are quiet, most of the time
				continue
			}
			var records [][]byte
			for range 1 + rng.IntN(3) {
				r := fmt.Sprintf("%d/%d %0*d", s, rng.Uint64(), rng.IntN(900), 0)
				said[s], records = append(said[s], r), append(records, []byte(r))
			}
			all.Go(func() {
				if err := l.Stream(fmt.Sprint(s)).Append(records...); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		for s := range said {
			if n := rng.IntN(4); n < len(said[s]) && rng.IntN(3) == 0 {
				said[s] = said[s][len(said[s])-n:]
				require.NoError(t, l.Stream(fmt.Sprint(s)).Keep(n))
			}
		}
		if rng.IntN(10) == 0 {
			moved += l.Metrics().Moved
			require.NoError(t, l.Close())
			l = mustOpen(t, cfg)
		}
		s := rng.IntN(len(said))
		require.Equal(t, said[s], append(said[s][:0:0], replay(t, l.Stream(fmt.Sprint(s)))...), s)
	}
	for s := range said {
		require.Equal(t, said[s], append(said[s][:0:0], replay(t, l.Stream(fmt.Sprint(s)))...), s)
	}
	require.NoError(t, l.Close())
	t.Log("moved", moved)
}

// Quiet streams that together hold more than may be moved at a time are moved one after the other. Else they would hold all
// that comes after them, forever.
func TestQuietStreamsAreMovedInParts(t *testing.T) {
	const streams, size = 30, 8 << 10
	l := mustOpen(t, Config{Dir: "d", SegmentSize: 64 << 10, NoSync: true, fs: vfs.NewMem()})
	for s := range streams {
		require.NoError(t, l.Stream(fmt.Sprint(s)).Append(make([]byte, size)))
	}
	for range 2000 {
		require.NoError(t, l.Append(make([]byte, 10_000)))
		require.NoError(t, l.Keep(1))
	}
	m := l.Metrics()
	require.Less(t, m.DiskSize, int64(8*(streams*size+64<<10)))
	for s := range streams {
		require.Len(t, replay(t, l.Stream(fmt.Sprint(s))), 1)
	}
	require.NoError(t, l.Close())
}

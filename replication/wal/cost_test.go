package wal

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// watchedFS is a disk in memory that counts its use. It calls before, if set, ahead of each "open" and "remove".
type watchedFS struct {
	*vfs.Mem
	before                  func(op, name string)
	openFiles, reads        atomic.Int64
	bytesRead, bytesWritten atomic.Int64
}

type watchedFile struct {
	vfs.File
	fs *watchedFS
}

// watched returns the configuration of a log on an empty watchedFS. NoSync keeps zeros out of the written bytes.
func watched(segmentSize int64) (*watchedFS, Config) {
	fs := &watchedFS{Mem: vfs.NewMem()}
	return fs, Config{Dir: "d", SegmentSize: segmentSize, NoSync: true, fs: fs}
}

func (w *watchedFS) Open(name string) (vfs.File, error) {
	if w.before != nil {
		w.before("open", name)
	}
	f, err := w.Mem.Open(name)
	if err != nil {
		return nil, err
	}
	w.openFiles.Add(1)
	return watchedFile{f, w}, nil
}

func (w *watchedFS) Remove(name string) error {
	if w.before != nil {
		w.before("remove", name)
	}
	return w.Mem.Remove(name)
}

func (f watchedFile) ReadAt(b []byte, off int64) (int, error) {
	f.fs.reads.Add(1)
	f.fs.bytesRead.Add(int64(len(b)))
	return f.File.ReadAt(b, off)
}

func (f watchedFile) WriteAt(b []byte, off int64) (int, error) {
	f.fs.bytesWritten.Add(int64(len(b)))
	return f.File.WriteAt(b, off)
}

func (f watchedFile) Close() error {
	f.fs.openFiles.Add(-1)
	return f.File.Close()
}

// growth returns by how much a counter grows during f.
func growth(counter *atomic.Int64, f func()) int64 {
	before := counter.Load()
	f()
	return counter.Load() - before
}

func TestReplaySkipsTheOtherStreamsOfASharedBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams, recordBytes = 20, 2000
		fs, cfg := watched(64 << 10)
		cfg.NoSync = false
		g := newGate(fs.Mem)
		l := mustOpen(t, cfg)
		g.shut.Store(true)
		var wg sync.WaitGroup
		for s := range 1 + streams { // the first append holds the sync, and the others gather behind it
			wg.Go(func() {
				if err := l.Stream(fmt.Sprint(s)).Append(make([]byte, recordBytes)); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		<-g.inside
		g.leave <- nil
		wg.Wait()
		require.Equal(t, uint64(2), l.Metrics().Batches)
		for s := range 1 + streams {
			read := growth(&fs.bytesRead, func() { require.Len(t, replay(t, l.Stream(fmt.Sprint(s))), 1) })
			require.Less(t, read, int64(2*recordBytes), "stream %d", s)
		}
	})
}

func TestReplayReadsAdjacentRecordsInLargeChunks(t *testing.T) {
	const records = 100
	fs, cfg := watched(1 << 20)
	l := mustOpen(t, cfg)
	for range records {
		require.NoError(t, l.Append(make([]byte, 5000)))
	}
	require.Less(t, growth(&fs.reads, func() { require.Len(t, replay(t, l), records) }), int64(records/4))
}

func TestKeepIsWrittenOnce(t *testing.T) {
	fs, cfg := watched(minSegmentSize)
	l := mustOpen(t, cfg)
	appendEmpty := func() { require.NoError(t, l.Append(nil)) }
	appendEmpty()
	appendEmpty()
	require.NoError(t, l.Keep(1))
	require.Greater(t, growth(&fs.bytesWritten, appendEmpty), int64(headSize))
	require.Equal(t, int64(headSize), growth(&fs.bytesWritten, appendEmpty))
	require.NoError(t, l.Close())

	l = mustOpen(t, cfg)
	require.Zero(t, growth(&fs.bytesWritten, func() { require.NoError(t, l.Close()) }))
}

func TestOpenWritesOnlyTheLastBatchAgain(t *testing.T) {
	fs, cfg := watched(minSegmentSize)
	cfg.NoSync = false
	l := mustOpen(t, cfg)
	require.NoError(t, l.Append(make([]byte, 1000)))
	require.NoError(t, l.Append(make([]byte, 10)))
	fs.Crash(never)
	require.Equal(t, int64(markSize+headSize+10+endsSize), growth(&fs.bytesWritten, func() { mustOpen(t, cfg) }))
}

func TestMetricsCountTheSyncs(t *testing.T) {
	l := mustOpen(t, Config{Dir: "d", SegmentSize: minSegmentSize, fs: vfs.NewMem()})
	for range 3 {
		require.NoError(t, l.Append(nil, nil))
	}
	require.Equal(t, uint64(3), l.Metrics().Syncs)
}

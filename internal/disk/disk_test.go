package disk_test

import (
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/host"
)

type wrapper struct{ coterie.Journal }

type movable struct {
	coterie.Journal
	moved error
}

func (j *movable) CheckPlace() error { return j.moved }

func TestOnlyAJournalThatSaysSoIsVolatile(t *testing.T) {
	memory := new(host.MemoryJournal)
	require.True(t, disk.Volatile(memory))
	require.True(t, disk.Volatile(wrapper{memory}))
	require.False(t, disk.Volatile(struct{ coterie.Journal }{memory}))
	require.False(t, disk.Volatile(nil))
}

func TestWrappedLogIsVerifiedAndNoticesAMove(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	log, err := wal.Open(wal.Config{Dir: dir})
	require.NoError(t, err)
	defer log.Close()
	journals := []coterie.Journal{wrapper{log}, wrapper{log.Stream("other")}}
	for _, journal := range journals {
		require.NoError(t, disk.Verify(t.Context(), journal))
		require.NoError(t, disk.PlaceOf(journal).CheckPlace())
	}
	require.NoError(t, os.Rename(dir, dir+".away"))
	for _, journal := range journals {
		require.ErrorIs(t, disk.PlaceOf(journal).CheckPlace(), os.ErrNotExist)
	}
}

// wrappedFiles wraps each writer.
type wrappedFiles struct {
	coterie.Snapshots
	wrap func(io.WriteCloser) io.WriteCloser
}

func (f wrappedFiles) Create(name string) (io.WriteCloser, error) {
	w, err := f.Snapshots.Create(name)
	return f.wrap(w), err
}

// zipped is a writer that buffers, and has no Abort.
type zipped struct {
	io.WriteCloser
	zip    *gzip.Writer
	closed bool
}

func zip(w io.WriteCloser) *zipped { return &zipped{WriteCloser: w, zip: gzip.NewWriter(w)} }

func (z *zipped) Write(b []byte) (int, error) { return z.zip.Write(b) }

func (z *zipped) Close() error {
	z.closed = true
	return errors.Join(z.zip.Close(), z.WriteCloser.Close())
}

func TestSnapshotsChangeOnlyBesideTheirJournal(t *testing.T) {
	for name, wrap := range map[string]func(io.WriteCloser) io.WriteCloser{
		"plain":         func(w io.WriteCloser) io.WriteCloser { return w },
		"wrapped":       func(w io.WriteCloser) io.WriteCloser { return zip(w) },
		"without Abort": func(w io.WriteCloser) io.WriteCloser { return struct{ io.WriteCloser }{w} },
	} {
		t.Run(name, func(t *testing.T) {
			journal := new(movable)
			files := disk.Beside(wrapper{journal}, wrappedFiles{new(host.MemorySnapshots), wrap})
			w, err := files.Create("first")
			require.NoError(t, err)
			require.NoError(t, w.Close())

			unfinished, err := files.Create("unfinished")
			require.NoError(t, err)
			journal.moved = errors.New("moved")
			require.ErrorIs(t, unfinished.Close(), journal.moved)
			_, err = files.Create("second")
			require.ErrorIs(t, err, journal.moved)
			require.ErrorIs(t, files.Remove("first"), journal.moved)
			names, err := files.Names()
			require.NoError(t, err)
			require.Equal(t, []string{"first"}, names)

			journal.moved = nil
			require.NoError(t, files.Remove("first"))
		})
	}
}

func TestAbortBehindABufferPublishesNothingAndClosesTheWrapper(t *testing.T) {
	dir := t.TempDir()
	files, err := wal.OpenSnapshots(dir)
	require.NoError(t, err)
	file, err := files.Create("state")
	require.NoError(t, err)
	w := zip(file)
	_, err = w.Write([]byte("a part"))
	require.NoError(t, err)

	disk.AborterOf(w).Abort()
	require.True(t, w.closed)
	left, err := filepath.Glob(filepath.Join(dir, "*state*"))
	require.NoError(t, err)
	require.Empty(t, left)
}

type cached struct {
	io.ReadCloser
	dropped bool
}

func (c *cached) DropCache() { c.dropped = true }

func TestPaceDropsTheCacheOfAWrappedReader(t *testing.T) {
	type counted struct{ io.ReadCloser }
	file := new(cached)
	disk.NewPace(t.Context()).Reader(counted{file})
	require.True(t, file.dropped)
}

package sealed

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/download"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/host"
)

func content(size int) []byte {
	return bytes.Repeat([]byte("a text of 23 characters"), size/23+1)[:size]
}

func save(s coterie.Snapshots, name string, b []byte) error {
	w := must(s.Create(name))
	_, err := w.Write(b)
	return errors.Join(err, w.Close())
}

func read(s coterie.Snapshots, name string) ([]byte, error) {
	r, err := s.Open(name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// stored returns a sealed snapshot.
func stored(size int) []byte {
	disk := new(host.MemorySnapshots)
	return must(read(must(disk, save(must(NewSnapshots(disk, with(1))), "s", content(size))), "s"))
}

func unseal(b []byte) ([]byte, error) {
	disk := new(host.MemorySnapshots)
	return read(must(NewSnapshots(must(disk, save(disk, "s", b)), with(1))), "s")
}

func TestASnapshotReadsAndSeeksAsPlainBytesDo(t *testing.T) {
	s := must(NewSnapshots(must(wal.OpenSnapshots(t.TempDir())), with(1)))
	near := rapid.Custom(func(t *rapid.T) int {
		return rapid.IntRange(0, 2).Draw(t, "chunks")*chunkSize + rapid.IntRange(-2, 2).Draw(t, "bytes")
	})
	rapid.Check(t, func(t *rapid.T) {
		plain, w := content(max(near.Draw(t, "size"), 0)), must(s.Create("s"))
		first := min(max(near.Draw(t, "first"), 0), len(plain))
		require.Len(t, plain, must(w.Write(plain[:first]))+must(w.Write(plain[first:])))
		require.NoError(t, w.Close())
		r, model := must(s.Open("s")).(io.ReadSeekCloser), bytes.NewReader(plain)
		defer r.Close()
		for range 6 {
			n := int64(near.Draw(t, "read"))
			require.True(t, bytes.Equal(must(io.ReadAll(io.LimitReader(model, n))), must(io.ReadAll(io.LimitReader(r, n)))))
			offset, whence := int64(near.Draw(t, "forward")-near.Draw(t, "back")), rapid.IntRange(-1, 3).Draw(t, "whence")
			want, wrong := model.Seek(offset, whence)
			got, err := r.Seek(offset, whence)
			require.Equal(t, []any{want, wrong == nil}, []any{got, err == nil})
		}
	})
}

func TestSeekDoesNotReadFromTheStart(t *testing.T) {
	dir := t.TempDir()
	s := must(NewSnapshots(must(wal.OpenSnapshots(dir)), with(1)))
	require.NoError(t, save(s, "s", content(10*chunkSize)))
	require.NoError(t, os.Truncate(filepath.Join(dir, "s"), headerSize+9*storedSize))
	r := must(s.Open("s")).(io.ReadSeekCloser)
	defer r.Close()
	must(r.Seek(8*chunkSize, io.SeekStart))
	require.Equal(t, Metrics{Key: 1, SealedBytes: 10 * chunkSize, OpenedBytes: chunkSize}, s.cfg.Keys.Metrics())
	for _, whence := range []int{io.SeekCurrent, io.SeekEnd} {
		_, err := r.Seek(5*chunkSize, whence)
		require.ErrorIs(t, err, ErrDamaged, "a cut is no end")
	}
}

func TestAChangedSnapshotIsATypedError(t *testing.T) {
	b := stored(2*chunkSize + 1)
	const second, third = headerSize + storedSize, headerSize + 2*storedSize
	for i, wrong := range [][]byte{
		b[:5], b[:headerSize], b[:second], b[:third], b[:len(b)-1], slices.Concat(b, []byte{0}), slices.Concat(b[:second], b[third:]),
		slices.Concat(b[:headerSize], b[second:third], b[headerSize:second], b[third:]), slices.Concat(b[:third], stored(2*chunkSize + 1)[third:]),
	} {
		_, err := unseal(wrong)
		require.ErrorIs(t, err, ErrDamaged, i)
	}
	disk := new(host.MemorySnapshots)
	require.NoError(t, errors.Join(save(disk, "renamed", b), save(disk, "plain", content(99)), save(disk, "empty", nil)))
	s := must(NewSnapshots(disk, with(1)))
	for name, want := range map[string]error{"renamed": ErrDamaged, "plain": ErrPlain, "empty": ErrDamaged, "none": fs.ErrNotExist} {
		_, err := read(s, name)
		require.ErrorIs(t, err, want)
	}
	_, err := s.KeysInUse()
	require.ErrorIs(t, err, ErrDamaged)
	require.ErrorIs(t, s.Reseal(t.Context()), ErrDamaged)
}

func TestAbortKeepsTheFormerSnapshot(t *testing.T) {
	dir := t.TempDir()
	s := must(NewSnapshots(must(wal.OpenSnapshots(dir)), with(1)))
	first, second := must(s.Create("s")), must(s.Create("s"))
	must(first.Write(content(3)))
	require.NoError(t, first.Close())
	first.(interface{ Abort() }).Abort()
	require.NoError(t, first.Close())
	must(second.Write(content(2 * chunkSize)))
	second.(interface{ Abort() }).Abort()
	require.Error(t, second.Close())
	_, err := second.Write(nil)
	require.ErrorIs(t, err, coterie.ErrClosed)
	require.Equal(t, content(3), must(read(s, "s")))
	require.Len(t, must(os.ReadDir(dir)), 1)
}

// bucket has neither Abort nor Seek. Its downloads break off after 100 bytes.
type bucket struct{ coterie.Snapshots }

func (b bucket) Create(name string) (io.WriteCloser, error) {
	return struct{ io.WriteCloser }{must(b.Snapshots.Create(name))}, nil
}

func (b bucket) Open(name string) (io.ReadCloser, error) {
	return io.NopCloser(io.MultiReader(io.LimitReader(must(b.Snapshots.Open(name)), 100), iotest.ErrReader(io.ErrUnexpectedEOF))), nil
}

func TestKeysInUseCountUnfinishedSnapshotsAndEndWithReseal(t *testing.T) {
	disk, cfg := new(host.MemorySnapshots), with(1)
	s := must(NewSnapshots(disk, cfg))
	require.NoError(t, errors.Join(save(s, "old", content(200)), cfg.Keys.Add(2, secret(2))))
	w := must(s.Create("open"))
	require.NoError(t, cfg.Keys.Add(3, secret(3)))
	require.Equal(t, []uint32{1, 2, 3}, must(s.KeysInUse()))
	require.NoError(t, errors.Join(w.Close(), s.Remove("open")))

	remote := must(NewSnapshots(bucket{disk}, cfg))
	require.NotImplements(t, new(interface{ Abort() }), must(remote.Create("x")))
	require.NotImplements(t, new(io.Seeker), must(remote.Open("old")))
	require.Equal(t, io.ErrUnexpectedEOF, remote.Reseal(t.Context()))
	require.Equal(t, []uint32{1, 3}, must(s.KeysInUse()))
	require.NoError(t, s.Reseal(t.Context()))
	require.NoError(t, remote.Reseal(t.Context()), "it reads only the header now")
	require.Equal(t, []uint32{3}, must(s.KeysInUse()))
	require.Equal(t, content(200), must(read(s, "old")))
}

func TestABrokenDownloadIsNeitherDamageNorAnEnd(t *testing.T) {
	disk, b := new(host.MemorySnapshots), stored(chunkSize+1)
	require.NoError(t, save(disk, "s", b))
	for _, after := range []int{0, headerSize, headerSize + 1, headerSize + storedSize, len(b) - 1} {
		for _, failure := range download.Failures() {
			cfg := with(1)
			_, err := read(must(NewSnapshots(&download.Bucket{Snapshots: disk, Name: "s", After: after, Failure: failure}, cfg)), "s")
			require.ErrorIs(t, err, failure)
			require.NotErrorIs(t, err, ErrDamaged)
			require.Zero(t, cfg.Keys.Metrics().Failures)
			if opened := after >= headerSize; opened {
				require.NotErrorIs(t, err, io.EOF)
			}
		}
	}
}

// failingSeeker is a file whose range requests fail.
type failingSeeker struct {
	io.ReadCloser
	err error
}

func (f failingSeeker) Seek(int64, int) (int64, error) { return 0, f.err }

func TestAFailedSeekIsNoEnd(t *testing.T) {
	s := must(NewSnapshots(new(host.MemorySnapshots), with(1)))
	require.NoError(t, save(s, "s", content(10)))
	for _, failure := range download.Failures() {
		r := must(s.open("s"))
		r.file = failingSeeker{r.file, failure}
		_, err := seekable{r}.Seek(0, io.SeekEnd)
		require.ErrorIs(t, err, failure)
		_, err = r.Read(make([]byte, 1))
		require.NotErrorIs(t, err, io.EOF)
	}
}

// metered wraps each writer, as for metrics.
type (
	metered       struct{ coterie.Snapshots }
	meteredWriter struct{ io.WriteCloser }
)

func (m metered) Create(name string) (io.WriteCloser, error) {
	return meteredWriter{must(m.Snapshots.Create(name))}, nil
}

func TestAbortReachesAWrappedWriter(t *testing.T) {
	s := must(NewSnapshots(metered{new(host.MemorySnapshots)}, with(1)))
	require.NoError(t, save(s, "s", content(3)))
	w := must(s.Create("s"))
	must(w.Write(content(200)))
	require.Implements(t, new(interface{ Abort() }), w)
	w.(interface{ Abort() }).Abort()
	require.Equal(t, content(3), must(read(s, "s")))
}

package snap

import (
	"errors"
	"io"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/download"
	"github.com/coterie-go/coterie/transport/host"
)

var errCorrupt = errors.New("corrupt")

func newDirectory() Directory {
	return Directory{Files: new(host.MemorySnapshots), Package: "test", Corrupt: errCorrupt}
}

func (f Directory) mustRead(t *testing.T, name string) string {
	t.Helper()
	r, err := f.Files.Open(name)
	require.NoError(t, err)
	b, err := io.ReadAll(r)
	require.NoError(t, err)
	return string(b)
}

func (f Directory) mustHave(t *testing.T, names ...string) {
	t.Helper()
	got, err := f.Files.Names()
	require.NoError(t, err)
	require.ElementsMatch(t, names, got)
}

func mustSave(t *testing.T, f Directory, name, content string) File {
	t.Helper()
	s, err := f.Save(name, func(w io.Writer) error {
		_, err := io.WriteString(w, content)
		return err
	}, nil)
	require.NoError(t, err)
	return s
}

func TestSaveAndLoad(t *testing.T) {
	f := newDirectory()
	s := mustSave(t, f, "s", "0123456789")
	require.Equal(t, File{"s", 10, xxhash.Sum64String("0123456789")}, s)
	require.Equal(t, "0123456789", f.mustRead(t, "s"))
	var got string
	restore := func(r io.Reader) error {
		b, err := io.ReadAll(r)
		got = string(b)
		return err
	}
	require.NoError(t, f.Load(s, restore))
	require.Equal(t, "0123456789", got)
	require.ErrorIs(t, f.Load(s, func(io.Reader) error { return io.ErrNoProgress }), io.ErrNoProgress)

	got = ""
	for _, wrong := range []File{{"s", 9, s.Checksum}, {"s", 10, s.Checksum + 1}} {
		require.ErrorIs(t, f.Load(wrong, restore), errCorrupt)
	}
	require.ErrorContains(t, f.Load(File{Name: "none"}, restore), "test: snapshot none")
	require.Empty(t, got, "a state machine does not see what is corrupt")

	mustSave(t, f, "a", "")
	require.NoError(t, f.RemoveOrphans([]string{"a", "s", "gone"}, "s"))
	f.mustHave(t, "s")
}

func TestSaveThatIsGivenUpLeavesNothing(t *testing.T) {
	f := newDirectory()
	_, err := f.Save("s", func(w io.Writer) error {
		_, err := w.Write(make([]byte, 1<<20))
		return errors.Join(err, io.ErrNoProgress)
	}, nil)
	require.ErrorIs(t, err, io.ErrNoProgress)
	stop := false
	_, err = f.Save("s", func(w io.Writer) error {
		stop = true
		_, err := w.Write(make([]byte, 1<<20))
		return err
	}, func() bool { return stop })
	require.ErrorIs(t, err, coterie.ErrClosed)
	f.mustHave(t)
}

// openFiles counts the files that are not closed yet.
type openFiles struct {
	coterie.Snapshots
	open int
}

type closerFunc func() error

func (f closerFunc) Close() error { return f() }

func (o *openFiles) count(file io.Closer) io.Closer {
	o.open++
	return closerFunc(func() error {
		o.open--
		return file.Close()
	})
}

func (o *openFiles) Create(name string) (io.WriteCloser, error) {
	w, err := o.Snapshots.Create(name)
	return struct {
		io.Writer
		io.Closer
	}{w, o.count(w)}, err
}

func (o *openFiles) Open(name string) (io.ReadCloser, error) {
	r, err := o.Snapshots.Open(name)
	return struct {
		io.Reader
		io.Closer
	}{r, o.count(r)}, err
}

func TestPanicInSaveOrLoadLeavesNoOpenFile(t *testing.T) {
	f := newDirectory()
	files := &openFiles{Snapshots: f.Files}
	f.Files = files
	saved := mustSave(t, f, "whole", "state")
	require.Panics(t, func() { _, _ = f.Save("partial", func(io.Writer) error { panic("write") }, nil) })
	require.Panics(t, func() { _ = f.Load(saved, func(io.Reader) error { panic("restore") }) })
	require.Zero(t, files.open)
	f.mustHave(t, "whole")
}

func TestChunkIORejectsWhatDoesNotFit(t *testing.T) {
	content := []byte("0123456789")
	s := File{Name: "s", Size: 10, Checksum: xxhash.Sum64(content)}
	f := newDirectory()
	c := NewChunkIO(f)
	defer c.Close()
	begin := func() { require.NoError(t, c.Write(s, 0, content[:4])) }
	wrong := s
	wrong.Checksum++
	for name, e := range map[string]struct {
		snapshot File
		offset   int64
		data     []byte
	}{
		"gap":            {s, 5, content[5:]},
		"repetition":     {s, 2, content[2:]},
		"too long":       {s, 4, append(content[4:10:10], 'x')},
		"other snapshot": {wrong, 4, content[4:]},
	} {
		begin()
		require.Error(t, c.Write(e.snapshot, e.offset, e.data), name)
		require.Error(t, c.Write(s, 4, content[4:]), "after %s something was left", name)
	}
	require.ErrorIs(t, c.Write(wrong, 0, content), errCorrupt)
	f.mustHave(t)
	begin()
	begin() // again
	require.NoError(t, c.Write(s, 4, content[4:]))
	require.Equal(t, "0123456789", f.mustRead(t, "s"))

	for _, ask := range []struct {
		name   string
		offset int64
		limit  int
	}{{"s", -1, 1}, {"s", 0, -1}, {"none", 0, 1}} {
		_, err := c.Read(ask.name, ask.offset, ask.limit)
		require.Error(t, err, "%+v", ask)
	}
	for round := range int64(12) { // more peers than are served without opening the file again, each at its place
		for _, at := range []int64{round % 4, 0, 3, 0, 6, 9, 10, 12} {
			data, err := c.Read("s", at, 3)
			require.NoError(t, err)
			require.Equal(t, string(content[min(at, 10):min(at+3, 10)]), string(data))
		}
	}
	require.LessOrEqual(t, len(c.readers), maxReaders)
	begin() // is given up by Close
	require.NoError(t, c.Remove("s"))
	require.Empty(t, c.readers)
	f.mustHave(t)
}

func TestDiscardLeavesNothing(t *testing.T) {
	f := newDirectory()
	c := NewChunkIO(f)
	defer c.Close()
	s := File{Name: "s", Size: 10, Checksum: xxhash.Sum64String("0123456789")}
	require.NoError(t, c.Write(s, 0, []byte("01234")))
	require.NoError(t, c.Discard("other"))
	require.NoError(t, c.Write(s, 5, []byte("56789")))
	f.mustHave(t, "s")
	require.NoError(t, c.Write(s, 0, []byte("01234")))
	require.NoError(t, c.Discard("s"))
	f.mustHave(t)
	require.Error(t, c.Write(s, 5, []byte("56789")), "nothing of it is left")
}

// The last chunk shows a flipped bit, wherever the transfer began, and whatever other transfers read meanwhile.
func TestChunkIOComparesAnExpectedSnapshot(t *testing.T) {
	for _, offsets := range [][]int64{{0, 2, 4}, {4}, {0, 2, 0, 4}, {0, 1, 3, 2, 4}} {
		for content, want := range map[string]error{"abcdef": nil, "abcDef": errCorrupt, "abcde": errCorrupt} {
			f := newDirectory()
			c := NewChunkIO(f)
			c.Expect(mustSave(t, f, "s", "abcdef"))
			mustSave(t, f, "s", content)
			for _, at := range offsets[:len(offsets)-1] {
				_, err := c.Read("s", at, 2)
				require.NoError(t, err)
			}
			for range 2 {
				_, err := c.Read("s", 4, 2)
				require.ErrorIs(t, err, want, "%q at %v", content, offsets)
			}
			c.Close()
		}
	}
}

func TestLoadReportsABrokenDownloadThatRestoreTakesForTheEnd(t *testing.T) {
	for _, failure := range download.Failures() {
		f := newDirectory()
		s := mustSave(t, f, "s", "0123456789")
		f.Files = &download.Bucket{Snapshots: f.Files, Name: "s", Spared: 1, After: 4, Failure: failure}
		require.ErrorIs(t, f.Load(s, func(r io.Reader) error {
			_, _ = io.ReadAll(r)
			return nil
		}), failure)
	}
}

func TestBrokenDownloadGivesNoShortChunk(t *testing.T) {
	for _, failure := range download.Failures() {
		f := newDirectory()
		mustSave(t, f, "s", "0123456789")
		f.Files = &download.Bucket{Snapshots: f.Files, Name: "s", After: 4, Failure: failure}
		for _, offset := range []int64{0, 4, 6} {
			_, err := NewChunkIO(f).Read("s", offset, 8)
			require.ErrorIs(t, err, failure, offset)
		}
	}
}

package backup_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn/mvcc"
)

type sources = map[string]backup.Source

// must ends the tests at an error.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newMVCC() *mvcc.Store { return must(mvcc.Open(mvcc.Config{History: time.Minute})) }

// write sets a key, or deletes it if the value is empty.
func write(tb testing.TB, s *mvcc.Store, key, value string) {
	tb.Helper()
	require.NoError(tb, s.Update(tb.Context(), func(tx *mvcc.Tx) error {
		if value == "" {
			return tx.Delete(key)
		}
		return tx.Put(key, []byte(value))
	}))
}

func contents(s *mvcc.Store) map[string]string {
	all, tx := map[string]string{}, s.Begin()
	defer tx.Abort(context.Background(), "")
	for key, value := range tx.Scan("", "") {
		all[key] = string(value)
	}
	return all
}

// directory is a Set whose files a test can change.
type directory struct {
	*backup.Set
	files *host.MemorySnapshots
}

func newDirectory() directory {
	files := new(host.MemorySnapshots)
	return directory{backup.New(files), files}
}

func (f directory) get(name string) []byte { return must(io.ReadAll(must(f.files.Open(name)))) }

func (f directory) put(name string, content []byte) {
	w := must(f.files.Create(name))
	w.Write(content)
	w.Close()
}

func (f directory) take(tb testing.TB, from sources, wantFull bool) backup.ID {
	tb.Helper()
	id := must(f.Take(tb.Context(), from))
	require.Equal(tb, wantFull, must(f.Info(tb.Context(), id)).Full, "backup %d is full", id)
	return id
}

func (f directory) restored(t *testing.T, id backup.ID, group string) map[string]string {
	s := newMVCC()
	require.NoError(t, f.Restore(t.Context(), id, backup.Into{group: s}))
	return contents(s)
}

// twoBackups returns a full and an incremental backup of two groups, and the files that the second needs.
func twoBackups(tb testing.TB) (f directory, from sources, needed []string) {
	tb.Helper()
	a, b := newMVCC(), newMVCC()
	f, from = newDirectory(), sources{"a": a, "../b": b}
	for _, key := range []string{"first", "second"} {
		write(tb, a, key, "a")
		write(tb, b, key, "b")
		f.take(tb, from, key == "first")
	}
	return f, from, slices.DeleteFunc(must(f.files.Names()), func(name string) bool { return name == "00000001.manifest" })
}

type untouchable struct{ t *testing.T }

func (u untouchable) Restore(context.Context, io.Reader, uint64) error {
	u.t.Fatal("a target was changed")
	return nil
}

func (f directory) rejection(t *testing.T, name string) (found *backup.FileError) {
	for _, err := range []error{f.Verify(t.Context(), 2), f.Restore(t.Context(), 2, backup.Into{"a": untouchable{t}, "../b": untouchable{t}})} {
		require.ErrorAs(t, err, &found)
		require.Equal(t, name, found.File)
	}
	return found
}

func TestFlippedBitCutFileAndNewerFormatAreFoundBeforeATargetChanges(t *testing.T) {
	f, _, needed := twoBackups(t)
	for _, name := range needed[3:] {
		good := f.get(name)
		for i := range good {
			flipped := bytes.Clone(good)
			flipped[i] ^= 1 << (i % 8)
			for _, bad := range [][]byte{flipped, good[:i]} {
				f.put(name, bad)
				err := f.rejection(t, name)
				require.ErrorIs(t, err, backup.ErrCorrupt)
				require.LessOrEqual(t, err.Offset, int64(i))
			}
		}
		f.put(name, append(good, 0))
		require.EqualValues(t, len(good), f.rejection(t, name).Offset)
		f.put(name, []byte{2})
		require.ErrorAs(t, f.rejection(t, name), new(*coterie.FormatError))
		f.put(name, good)
	}
	require.NoError(t, f.Verify(t.Context(), 2))
}

func TestMissingSwappedOrForeignLinkIsRejected(t *testing.T) {
	f, from, needed := twoBackups(t)
	for i, name := range needed {
		good := f.get(name)
		for _, other := range slices.Concat(needed[:i], needed[i+1:]) {
			f.put(name, f.get(other))
			require.ErrorIs(t, f.rejection(t, name), backup.ErrForeign)
		}
		f.files.Remove(name)
		require.ErrorIs(t, f.rejection(t, name), fs.ErrNotExist)
		f.put(name, good)
	}
	require.ErrorIs(t, f.Restore(t.Context(), 2, backup.Into{"a": untouchable{t}, "c": untouchable{t}}), backup.ErrForeign)
	f.files.Remove(needed[0])
	require.NoError(t, f.Verify(t.Context(), must(f.Take(t.Context(), from))), "the broken chain is not continued")
}

func TestRestoreIntoAStoreWithDataChangesNoTarget(t *testing.T) {
	f, from, _ := twoBackups(t)
	require.ErrorIs(t, f.Restore(t.Context(), 2, backup.Into{"../b": untouchable{t}, "a": from["a"].(*mvcc.Store)}), backup.ErrNotEmpty)
}

func TestAnotherStoreUnderTheSameNameStartsANewChain(t *testing.T) {
	other := newMVCC()
	write(t, other, "old", "1")
	newDirectory().take(t, sources{"a": other}, true)
	f, _, _ := twoBackups(t)
	write(t, other, "new", "2")
	require.Equal(t, contents(other), f.restored(t, f.take(t, sources{"a": other}, true), "a"))
}

func TestClockBehindTheBackupNeedsAnExplicitGap(t *testing.T) {
	var f directory
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Hour)
		f, _, _ = twoBackups(t)
	})
	synctest.Test(t, func(t *testing.T) { // each bubble starts at the same time
		require.ErrorContains(t, f.Restore(t.Context(), 2, backup.Into{"a": untouchable{t}}), "1h0m0s behind backup 2")
		require.NoError(t, f.RestoreWithGap(t.Context(), 2, backup.Into{"a": newMVCC()}, backup.DefaultGap))
	})
}

type brokenSource struct{}

var errBroken = errors.New("broken")

func (s brokenSource) Freeze(context.Context) (backup.View, error)            { return s, nil }
func (brokenSource) Write(context.Context, uint64, io.Writer) (uint64, error) { return 0, errBroken }
func (brokenSource) Close() error                                             { return nil }

func TestFailedTakeLeavesNoFileAndNoView(t *testing.T) {
	f, s := newDirectory(), newMVCC()
	_, err := f.Take(t.Context(), sources{"a": s, "b": brokenSource{}, "c": s})
	require.ErrorIs(t, err, errBroken)
	_, err = f.Take(t.Context(), sources{"a": s, "b": must(mvcc.Open(mvcc.Config{}))})
	require.ErrorIs(t, err, mvcc.ErrNoHistory)
	_, err = f.Take(t.Context(), sources{"a": nil})
	require.ErrorContains(t, err, "needs a store")
	require.Empty(t, must(f.files.Names()))
	require.Zero(t, s.Metrics().Active)
}

func TestPruneKeepsTheFilesOfRemainingChains(t *testing.T) {
	f, from, needed := twoBackups(t)
	f.put("notes.txt", nil)
	require.NoError(t, f.Prune(t.Context(), 1))
	require.Equal(t, append(needed, "notes.txt"), must(f.files.Names()))
	must(f.TakeFull(t.Context(), from))
	f.put(must(f.files.Names())[5], nil)
	require.ErrorIs(t, f.Prune(t.Context(), 1), backup.ErrCorrupt)
	require.Equal(t, []backup.ID{2, 3}, must(f.List()))
	must(f.TakeFull(t.Context(), from))
	require.NoError(t, f.Prune(t.Context(), 1))
	require.Len(t, must(f.files.Names()), 4)
}

func FuzzFile(f *testing.F) {
	const name = "00000002.manifest"
	f.Add(must(os.ReadFile("testdata/format-1/" + name)))
	f.Fuzz(func(t *testing.T, content []byte) {
		directory := newDirectory()
		directory.put(name, content)
		if err := directory.Verify(t.Context(), 2); err != nil {
			require.ErrorAs(t, err, new(*backup.FileError))
		}
	})
}

// exiting is a Source that ends its goroutine, as a mock does that calls testing.T.FailNow.
type exiting struct{}

func (exiting) Freeze(context.Context) (backup.View, error) {
	runtime.Goexit()
	return nil, nil
}

func TestTakeFailsIfASourceEndsItsGoroutine(t *testing.T) {
	f := newDirectory()
	_, err := f.Take(t.Context(), sources{"a": newMVCC(), "b": exiting{}})
	require.ErrorContains(t, err, "Goexit")
	require.Empty(t, must(f.files.Names()))
}

package testkit

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"
)

// Checksums returns a checksum for each path below dir. A directory has the checksum 0, and a missing dir has no paths.
func Checksums(tb testing.TB, dir string) map[string]uint64 {
	tb.Helper()
	sums := map[string]uint64{}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			sums[path] = 0
			return nil
		}
		content, err := os.ReadFile(path)
		sums[path] = xxhash.Sum64(content)
		return err
	})
	if !errors.Is(err, fs.ErrNotExist) {
		require.NoError(tb, err)
	}
	return sums
}

// Move is a way in which an operator takes the directory of a running node away.
type Move struct {
	Name     string
	Keeps    bool // the files go to another path; otherwise they are removed
	Restores bool // a backup takes their place
	empties  bool // the directory itself stays, as a mount point does
}

// Moves has each kind of Move.
var Moves = []Move{
	{Name: "renamed", Keeps: true},
	{Name: "removed"},
	{Name: "emptied", empties: true},
	{Name: "renamed and restored", Keeps: true, Restores: true},
	{Name: "removed and restored", Restores: true},
	{Name: "emptied and restored", Restores: true, empties: true},
}

// Do performs the Move on dir. With Keeps, it returns the new path of the files.
func (m Move) Do(tb testing.TB, dir, backup string) (aside string) {
	tb.Helper()
	switch {
	case m.Keeps:
		aside = filepath.Join(tb.TempDir(), "aside")
		require.NoError(tb, os.Rename(dir, aside))
	case m.empties:
		entries, err := os.ReadDir(dir)
		require.NoError(tb, err)
		for _, entry := range entries {
			require.NoError(tb, os.RemoveAll(filepath.Join(dir, entry.Name())))
		}
	default:
		require.NoError(tb, os.RemoveAll(dir))
	}
	if m.Restores {
		require.NoError(tb, os.CopyFS(dir, os.DirFS(backup)))
	}
	return aside
}

// OwnTempDir makes os.TempDir return a directory of the test, until the test ends.
func OwnTempDir(tb testing.TB) {
	tb.Helper()
	dir := tb.TempDir()
	tb.Setenv("TMPDIR", dir)
	tb.Setenv("TMP", dir) // for Windows
}

// GiveAway makes another user the owner of a file. It skips the test unless root runs it.
func GiveAway(tb testing.TB, path string) {
	tb.Helper()
	if err := os.Lchown(path, os.Geteuid()+1, -1); err != nil {
		tb.Skip("only root can change the owner of a file:", err)
	}
}

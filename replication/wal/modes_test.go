//go:build unix

package wal

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// growNode adds a segment and the named snapshots to the directory of a node.
func growNode(t *testing.T, dir string, names ...string) {
	t.Helper()
	defer syscall.Umask(syscall.Umask(0o022))
	log, err := Open(Config{Dir: filepath.Join(dir, "log")})
	require.NoError(t, err)
	for before := len(log.segments); len(log.segments) == before; {
		require.NoError(t, log.Append(make([]byte, firstSegmentSize)))
	}
	require.NoError(t, log.Close())
	snapshots, err := OpenSnapshots(filepath.Join(dir, "snapshots"))
	require.NoError(t, err)
	for _, name := range names {
		require.NoError(t, writeSnapshot(snapshots, name, "x"))
	}
}

func requireMode(t *testing.T, want fs.FileMode, pattern string) {
	t.Helper()
	paths, _ := filepath.Glob(pattern)
	require.NotEmpty(t, paths)
	for _, path := range paths {
		info, err := os.Stat(path)
		require.NoError(t, err)
		require.Equal(t, want, info.Mode().Perm(), path)
	}
}

func setMode(t *testing.T, mode fs.FileMode, pattern string) {
	t.Helper()
	paths, _ := filepath.Glob(pattern)
	for _, path := range paths {
		require.NoError(t, os.Chmod(path, mode))
	}
}

func TestANewStoreIsPrivate(t *testing.T) {
	dir := t.TempDir() + "/node"
	growNode(t, dir, "a")
	growNode(t, dir, "b")
	requireMode(t, 0o700, dir)
	requireMode(t, 0o700, dir+"/*")
	requireMode(t, 0o600, dir+"/*/*")
}

func TestANewStoreInOpenDirectoriesHasPrivateFiles(t *testing.T) {
	dir := t.TempDir()
	for _, directory := range []string{"/log", "/snapshots"} {
		require.NoError(t, os.Mkdir(dir+directory, 0o755))
		require.NoError(t, os.WriteFile(dir+directory+"/.keep", nil, 0o644))
	}
	growNode(t, dir, "a")
	requireMode(t, 0o600, dir+"/*/[^.]*")
}

func TestAnExistingStoreKeepsItsModes(t *testing.T) {
	for file, directory := range map[fs.FileMode]fs.FileMode{0o644: 0o755, 0o640: 0o750} {
		dir := t.TempDir()
		growNode(t, dir)
		setMode(t, directory, dir+"/*")
		setMode(t, file, dir+"/*/*")
		growNode(t, dir, "first")
		requireMode(t, file, dir+"/*/*")

		require.NoError(t, os.RemoveAll(dir+"/snapshots"))
		growNode(t, dir, "second")
		requireMode(t, directory, dir+"/*")

		setMode(t, 0o600, dir+"/log/*")
		growNode(t, dir, "third")
		requireMode(t, 0o600, dir+"/log/*")
		requireMode(t, file, dir+"/snapshots/*")
	}
}

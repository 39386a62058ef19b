package wal

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSnapshotDirectoryIsMadeAgain(t *testing.T) {
	parent := filepath.Join(t.TempDir(), "node")
	dir := filepath.Join(parent, "snapshots")
	s, err := OpenSnapshots(dir)
	require.NoError(t, err)
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, s.Remove("old"))
	require.NoError(t, writeSnapshot(s, "new", "x"))
	require.FileExists(t, filepath.Join(dir, "new"))

	require.NoError(t, os.RemoveAll(parent))
	require.ErrorIs(t, writeSnapshot(s, "new", "x"), fs.ErrNotExist)
	require.NoDirExists(t, parent)
}

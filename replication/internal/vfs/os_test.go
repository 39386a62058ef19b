package vfs

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEachTrueParentOfAnExistingDirectoryIsSynced(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(filepath.Join(top, "a", "b", "log"), 0o700))
	if err := os.Symlink(filepath.Join(top, "a", "b", "log"), filepath.Join(top, "link")); err != nil {
		t.Skip("cannot make a link: ", err)
	}
	t.Chdir(top)
	var synced []string
	require.NoError(t, syncParents("link", func(dir string) error { synced = append(synced, dir); return nil }))
	require.Equal(t, []string{filepath.Join(top, "a", "b"), filepath.Join(top, "a"), top}, synced[:3])
	root := synced[len(synced)-1]
	require.Equal(t, filepath.Dir(root), root)
}

func TestOnlyAFailedDiskFailsTheSyncOfAParent(t *testing.T) {
	failing := func(err error) error { return syncParents(t.TempDir(), func(string) error { return err }) }
	require.NoError(t, failing(fs.ErrPermission))
	require.NoError(t, failing(syscall.EINVAL))
	require.NoError(t, failing(syscall.EROFS))
	require.ErrorIs(t, failing(syscall.EIO), syscall.EIO)
}

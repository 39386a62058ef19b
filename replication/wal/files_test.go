//go:build unix

package wal

import (
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// The manual warns of cp -al.
func TestHardLinksAreNoCopy(t *testing.T) {
	original, linked := t.TempDir(), t.TempDir()
	l := mustOpen(t, Config{Dir: original})
	require.NoError(t, l.Append([]byte("before")))
	require.NoError(t, l.Close())
	names, err := os.ReadDir(original)
	require.NoError(t, err)
	for _, name := range names {
		require.NoError(t, os.Link(filepath.Join(original, name.Name()), filepath.Join(linked, name.Name())))
	}
	l = mustOpen(t, Config{Dir: linked})
	require.NoError(t, l.Append([]byte("drill")))
	require.NoError(t, l.Close())

	l = mustOpen(t, Config{Dir: original})
	require.Equal(t, []string{"before", "drill"}, replay(t, l))
	require.NoError(t, l.Close())
}

// withoutPrivileges makes the modes of files count for the rest of a test, which must not be parallel. It returns a directory.
func withoutPrivileges(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if os.Geteuid() != 0 {
		return dir
	}
	const nobody = 65534
	require.NoError(t, os.Chmod(filepath.Dir(dir), 0o755))
	if err := os.Chown(dir, nobody, -1); err != nil {
		t.Skip("this container has no second user:", err)
	}
	require.NoError(t, syscall.Seteuid(nobody))
	t.Cleanup(func() { require.NoError(t, syscall.Seteuid(0)) })
	if _, err := os.Stat(dir); err != nil {
		t.Skip("only root can reach TMPDIR:", err)
	}
	return dir
}

func TestSnapshotIsReadWithoutTheRightToWrite(t *testing.T) {
	dir := withoutPrivileges(t)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "state"), []byte("content"), 0o400))
	snapshots, err := OpenSnapshots(dir)
	require.NoError(t, err)
	r, err := snapshots.Open("state")
	require.NoError(t, err)
	defer r.Close()
	content, err := io.ReadAll(r)
	require.NoError(t, err)
	require.Equal(t, "content", string(content))
}

func TestLogOpensBelowAnUnreadableParent(t *testing.T) {
	parent := withoutPrivileges(t)
	require.NoError(t, os.Chmod(parent, 0o300))
	defer os.Chmod(parent, 0o700)
	for range 2 {
		require.NoError(t, mustOpen(t, Config{Dir: filepath.Join(parent, "log")}).Close())
	}
}

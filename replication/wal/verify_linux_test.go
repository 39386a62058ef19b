//go:build amd64 || arm64

package wal

import (
	"io"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/disk"
)

// fromDisk returns the bytes that the process has read from a device during f.
func fromDisk(t *testing.T, f func()) int64 {
	t.Helper()
	var before, after syscall.Rusage
	require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &before))
	f()
	require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &after))
	return (after.Inblock - before.Inblock) * 512
}

// The page cache has the intact bytes of a rotten sector until the machine restarts.
func TestVerifyReadsTheDiskAndNotItsCache(t *testing.T) {
	const ext4, size = 0xef53, 512 << 10
	dir := t.TempDir()
	var volume syscall.Statfs_t
	require.NoError(t, syscall.Statfs(dir, &volume))
	if volume.Type != ext4 {
		t.Skip("other file systems may have no device, or a cache of their own")
	}
	l := mustOpen(t, Config{Dir: filepath.Join(dir, "log")})
	defer l.Close()
	require.NoError(t, l.Append(make([]byte, size)))
	require.GreaterOrEqual(t, fromDisk(t, func() { require.NoError(t, l.Verify(t.Context())) }), int64(size))

	snapshots, err := OpenSnapshots(filepath.Join(dir, "snapshots"))
	require.NoError(t, err)
	w, err := snapshots.Create("state")
	require.NoError(t, err)
	_, err = w.Write(make([]byte, size))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	r, err := snapshots.Open("state")
	require.NoError(t, err)
	defer r.Close()
	require.GreaterOrEqual(t, fromDisk(t, func() { _, err = io.Copy(io.Discard, disk.NewPace(t.Context()).Reader(r)) }), int64(size))
	require.NoError(t, err)
}

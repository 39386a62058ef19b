package vfs

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

var large = bytes.Repeat([]byte("x"), 2*freeStep+1)

func largeFile(t *testing.T) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(name, large, 0o600))
	if !hasRoom(name, int64(len(large))) {
		t.Skip("the disk is nearly full")
	}
	return name
}

func removeAndFree(t *testing.T, name string) {
	t.Helper()
	blocks := OS{}.Hold(name)
	require.NotNil(t, blocks)
	require.NoError(t, os.Remove(name))
	blocks.Free()
}

func TestFreeShortensAFileThatNobodyHas(t *testing.T) {
	name := largeFile(t)
	blocks := OS{}.Hold(name).(openBlocks)
	if !setLease(blocks.f, syscall.F_WRLCK) || !setLease(blocks.f, syscall.F_UNLCK) {
		t.Skip("this file system has no leases")
	}
	// A duplicate shares the open file, so it is no further reader.
	witness, err := syscall.Dup(int(blocks.f.Fd()))
	require.NoError(t, err)
	defer syscall.Close(witness)
	require.NoError(t, os.Remove(name))
	blocks.Free()
	var stat syscall.Stat_t
	require.NoError(t, syscall.Fstat(witness, &stat))
	require.LessOrEqual(t, stat.Size, int64(freeStep))
}

func TestFreeSparesAHardLink(t *testing.T) {
	name := largeFile(t)
	require.NoError(t, os.Link(name, name+".backup"))
	removeAndFree(t, name)
	got, err := os.ReadFile(name + ".backup")
	require.NoError(t, err)
	require.Len(t, got, len(large))
}

func TestFreeSparesAReader(t *testing.T) {
	name := largeFile(t)
	reader, err := os.Open(name)
	require.NoError(t, err)
	defer reader.Close()
	removeAndFree(t, name)
	got, err := io.ReadAll(reader)
	require.NoError(t, err)
	require.Len(t, got, len(large))
}

func TestHoldIgnoresASymbolicLink(t *testing.T) {
	name := largeFile(t)
	require.NoError(t, os.Symlink(name, name+".link"))
	require.Nil(t, OS{}.Hold(name+".link"))
}

func TestANearlyFullDiskHoldsNoFile(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size=48m"); err != nil {
		t.Skipf("no small file system: %v", err)
	}
	defer func() { require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	name := filepath.Join(dir, "file")
	require.NoError(t, os.WriteFile(name, large, 0o600))
	require.Nil(t, OS{}.Hold(name))
}

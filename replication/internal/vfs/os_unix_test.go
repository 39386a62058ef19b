//go:build unix && !solaris && !aix

package vfs

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// A process that is being started shares the lock's open file with this one until its exec.
func TestClosedLockIsFreeWhileAForkedChildHoldsItsFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "LOCK")
	lock, err := OS{}.Lock(name)
	require.NoError(t, err)
	child, err := syscall.Dup(int(lock.(heldLock).f.Fd()))
	require.NoError(t, err)
	defer func() { require.NoError(t, syscall.Close(child)) }()
	_, err = OS{}.Lock(name)
	require.ErrorIs(t, err, ErrLocked)

	require.NoError(t, lock.Close())
	again, err := OS{}.Lock(name)
	require.NoError(t, err)
	require.NoError(t, again.Close())
}

//go:build !arm

package vfs

import (
	"errors"
	"io/fs"
	"syscall"
)

// The flags of sync_file_range.
const (
	rangeWaitBefore = 1
	rangeWrite      = 2
)

// WriteBack uses sync_file_range, which neither writes metadata nor empties the cache of the disk.
func (f osFile) WriteBack(offset, length int64) error {
	err := retry(func() error { return syscall.SyncFileRange(int(f.Fd()), offset, length, rangeWrite) })
	if err == nil && offset > 0 { // a length of 0 would mean the whole file
		err = retry(func() error { return syscall.SyncFileRange(int(f.Fd()), 0, offset, rangeWaitBefore) })
	}
	// A sandbox may reject the call, and Sync then does all the work. Any other error must go to the caller: the system
	// reports a failed write only once, so Sync would succeed for bytes that are not on the disk.
	if err == nil || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return &fs.PathError{Op: "write back", Path: f.Name(), Err: err}
}

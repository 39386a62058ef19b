package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// syncDir does nothing, because Windows has no sync of a directory. NTFS journals names, but a power failure can undo the
// newest changes.
func syncDir(string) error { return nil }

// errSharingViolation is ERROR_SHARING_VIOLATION: another handle has the file open.
const errSharingViolation = syscall.Errno(32)

// LockFile is [FS.Lock]. Shared locks exclude only an exclusive lock. It opens the file so that nobody else can, or
// only readers. A new file inherits the permissions of its directory.
func LockFile(name string, shared bool, _ fs.FileMode) (io.Closer, error) {
	var access, share uint32 = syscall.GENERIC_READ | syscall.GENERIC_WRITE, 0
	if shared {
		access, share = syscall.GENERIC_READ, syscall.FILE_SHARE_READ
	}
	path, err := syscall.UTF16PtrFromString(name)
	if err != nil {
		return nil, err
	}
	h, err := syscall.CreateFile(path, access, share, nil, syscall.OPEN_ALWAYS, syscall.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		if errors.Is(err, errSharingViolation) {
			err = ErrLocked
		}
		return nil, &fs.PathError{Op: "lock", Path: name, Err: err}
	}
	return os.NewFile(uintptr(h), name), nil
}

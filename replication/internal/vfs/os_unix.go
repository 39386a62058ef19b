//go:build unix && !solaris && !aix

package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
)

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// LockFile is [FS.Lock] with the permissions of a new file. Shared locks exclude only an exclusive lock.
// It uses flock, which belongs to the open file: a second opener in the same process is rejected too.
func LockFile(name string, shared bool, mode fs.FileMode) (io.Closer, error) {
	access, how := os.O_RDWR, syscall.LOCK_EX
	if shared {
		access, how = os.O_RDONLY, syscall.LOCK_SH
	}
	f, err := os.OpenFile(name, access|os.O_CREATE, mode)
	if err != nil {
		return nil, err
	}
	if err := flock(f, how|syscall.LOCK_NB); err != nil {
		if errors.Is(err, syscall.EWOULDBLOCK) {
			err = ErrLocked
		}
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: name, Err: err}, f.Close())
	}
	return heldLock{f}, nil
}

func flock(f *os.File, how int) error {
	for {
		if err := syscall.Flock(int(f.Fd()), how); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// heldLock is the open file of a lock.
type heldLock struct{ f *os.File }

// Close unlocks explicitly. A process that is being started holds a copy of every open file between its fork and its
// exec. Closing the file alone would leave the lock in place until then.
func (l heldLock) Close() error { return errors.Join(flock(l.f, syscall.LOCK_UN), l.f.Close()) }

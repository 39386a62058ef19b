package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ErrLocked is returned by Lock where another holder has the lock.
var ErrLocked = errors.New("locked by another holder")

// OS is the operating system's file system. The zero value makes private files and directories.
type OS struct {
	Shared fs.FileMode // the permissions of the group and of others for new files, before the umask
}

func (o OS) fileMode() fs.FileMode { return 0o600 | o.Shared }

// directoryMode lets each reader of the files enter the directory.
func (o OS) directoryMode() fs.FileMode { return o.fileMode() | (o.fileMode()&0o444)>>2 }

type osFile struct{ *os.File }

// MkdirAll makes the directory and its parents.
func (o OS) MkdirAll(dir string) error { return o.MkdirMode(dir, o.directoryMode()) }

// MkdirMode is MkdirAll with the permissions of the last directory. A directory that exists keeps its permissions.
func (o OS) MkdirMode(dir string, mode fs.FileMode) error {
	if err := o.mkdir(dir, mode); err != nil {
		return err
	}
	return syncParents(dir, syncDir)
}

func (o OS) mkdir(dir string, mode fs.FileMode) error {
	info, err := os.Stat(dir)
	if err == nil && !info.IsDir() {
		return &fs.PathError{Op: "mkdir", Path: dir, Err: errors.New("is a file")}
	}
	if err == nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if parent := filepath.Dir(dir); parent != dir {
		if err := o.mkdir(parent, o.directoryMode()); err != nil {
			return err
		}
	}
	if err := os.Mkdir(dir, mode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// syncParents makes each name in the path of a directory durable. A directory that exists may be in memory only: mkdir -p does
// not sync, and an earlier process may have died before its sync. A power cut would take the directory with all its files.
func syncParents(dir string, sync func(dir string) error) error {
	// The name that matters is in the true parent. A path that cannot be resolved is followed as far as it is given.
	if absolute, err := filepath.Abs(dir); err == nil {
		dir = absolute
	}
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	}
	for parent := filepath.Dir(dir); parent != dir; dir, parent = parent, filepath.Dir(parent) {
		if err := sync(parent); err != nil && !cannotSync(err) {
			return err
		}
	}
	return nil
}

// cannotSync reports whether a directory is unreadable, or lies on a file system without syncs, such as a read-only image.
func cannotSync(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) ||
		errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EROFS)
}

// List reads the directory.
func (OS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Create makes the file and reserves its blocks where the system can.
func (o OS) Create(name string, size int64) (File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, o.fileMode())
	if err != nil {
		return nil, err
	}
	if size > 0 {
		if err := reserve(f, size); err != nil {
			return nil, errors.Join(&fs.PathError{Op: "reserve", Path: name, Err: err}, f.Close())
		}
	}
	return osFile{f}, nil
}

// Open opens the file.
func (OS) Open(name string) (File, error) { return open(name, os.O_RDWR) }

// OpenRead opens the file for reading.
func (OS) OpenRead(name string) (File, error) { return open(name, os.O_RDONLY) }

func open(name string, access int) (File, error) {
	f, err := os.OpenFile(name, access, 0)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

// Rename renames the file.
func (OS) Rename(from, to string) error { return os.Rename(from, to) }

// Remove deletes the file.
func (OS) Remove(name string) error { return os.Remove(name) }

// SyncDir syncs the directory, where directories can be.
func (OS) SyncDir(dir string) error { return syncDir(dir) }

// Lock takes an exclusive lock on the file.
func (o OS) Lock(name string) (io.Closer, error) { return LockFile(name, false, o.fileMode()) }

// Sync syncs the data, and the metadata that is needed to read it back.
func (f osFile) Sync() error {
	if err := syncData(f.File); err != nil {
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}

// Size asks for the size.
func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

package backup

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// unfinishedName matches the temporary files of an unfinished backup, but no file of another program.
var unfinishedName = regexp.MustCompile(`^\d+(\.manifest|-[0-9a-f]+\.data)\.\d+\.tmp$`)

// directory is the storage of [Open]. It differs from wal.Snapshots, which belongs to one process: only the owner can read
// its files, it never replaces a file, and reading needs no right to write.
type directory string

func (f directory) path(name string) string { return filepath.Join(string(f), name) }

func (f directory) Names() ([]string, error) { return vfs.OS{}.List(string(f)) }

func (f directory) Open(name string) (io.ReadCloser, error) { return os.Open(f.path(name)) }

func (f directory) Remove(name string) error {
	if err := os.Remove(f.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.OS{}.SyncDir(string(f))
}

// removeUnfinished removes the files that a crashed Take has left. The caller has the lock for writing.
func (f directory) removeUnfinished() error {
	names, err := f.Names()
	for _, name := range names {
		if unfinishedName.MatchString(name) {
			err = errors.Join(err, f.Remove(name))
		}
	}
	return err
}

func (f directory) Create(name string) (io.WriteCloser, error) {
	file, err := os.CreateTemp(string(f), name+".*.tmp") // with the mode 0600
	if err != nil {
		return nil, err
	}
	return unfinished{file, f.path(name)}, nil
}

// unfinished is a file under a temporary name.
type unfinished struct {
	*os.File
	final string
}

// Close gives the file its name. The error is fs.ErrExist if another file has that name.
func (u unfinished) Close() error {
	err := errors.Join(u.Sync(), u.File.Close())
	if err == nil {
		if err = os.Link(u.Name(), u.final); err != nil && !errors.Is(err, fs.ErrExist) {
			err = os.Rename(u.Name(), u.final) // the file system has no hard links
		}
	}
	_ = os.Remove(u.Name()) // else the next writer removes it
	if err != nil {
		return err
	}
	return vfs.OS{}.SyncDir(filepath.Dir(u.final))
}

func (u unfinished) Abort() {
	_ = u.File.Close()
	_ = os.Remove(u.Name())
}

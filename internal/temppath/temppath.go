// Package temppath chooses paths in the directory for temporary files, which all users of a machine share.
package temppath

import (
	"os"
	"path/filepath"
	"sync"
)

// Join returns the path of the elements below os.TempDir. If a part of that path belongs to another user, Join returns a path
// below a private directory instead. A process gets the same path each time, so that a repeated write leaves one file.
func Join(elements ...string) (string, error) {
	path := os.TempDir()
	for _, element := range elements {
		path = filepath.Join(path, element)
		if info, err := os.Lstat(path); err == nil && !owned(info) {
			return joinPrivate(elements)
		}
	}
	return path, nil
}

// private is the private directory of this process, once it has one.
var private struct {
	sync.Mutex
	dir string
}

func joinPrivate(elements []string) (string, error) {
	private.Lock()
	defer private.Unlock()
	if _, err := os.Stat(private.dir); err != nil { // also after a test has removed its own TMPDIR
		if private.dir, err = os.MkdirTemp("", "coterie-"); err != nil {
			return "", err
		}
	}
	return filepath.Join(private.dir, filepath.Join(elements...)), nil
}

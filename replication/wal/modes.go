package wal

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// The files of a store decide the modes of its later files, so that a backup agent keeps reading. The mode of the directory
// cannot decide: a new store often begins in an open directory, such as a mount point.

// logSystem returns the file system for the log in a directory. It makes private files if the log is new.
func logSystem(dir string) vfs.OS {
	system, _ := systemLike(dir, func(name string) bool { return strings.HasSuffix(name, segmentSufx) })
	return system
}

// snapshotSystem returns the file system for the snapshots in a directory.
func snapshotSystem(dir string) vfs.OS {
	if system, found := systemLike(dir, func(name string) bool { return !strings.HasPrefix(name, ".") }); found {
		return system
	}
	// An old node may have no snapshot yet. Each node with a Config.Dir keeps its log in this place.
	return logSystem(filepath.Join(dir, "..", "log"))
}

// systemLike returns a file system whose new files have the mode of the last file that belongs to the store.
func systemLike(dir string, belongs func(name string) bool) (_ vfs.OS, found bool) {
	names, _ := vfs.OS{}.List(dir) // the opening of the store reports an unreadable directory
	for _, name := range slices.Backward(names) {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil && belongs(name) {
			return vfs.OS{Shared: info.Mode() & 0o066}, true
		}
	}
	return vfs.OS{}, false
}

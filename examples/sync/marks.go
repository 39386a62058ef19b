package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie/replication/merkle"
)

var errRestored = errors.New("the directory is missing, or of another time than the database")

// marks reveals a restored directory or database, which would otherwise look like edits and deletions.
// The trash cannot replace this check: an old or incomplete copy may lack more files than the trash holds.
// Each of them has a count of the changes, so an older state has a lower count. The count is the time of an empty file, because
// diff -r would report a content. Its unit is two seconds, which every file system can store.
type marks struct {
	files [2]string // in the directory, and in the database
	count uint64
	state merkle.Fingerprint // the versions at the time of the last count
}

// open compares the counts. It returns the time of the directory's marker, which differs in a copy that may be incomplete.
func (m *marks) open(dir, database string) (made string, err error) {
	m.files = [2]string{filepath.Join(dir, private, "count"), filepath.Join(database, "count")}
	marker := filepath.Join(dir, private, "marker")
	if _, missing := os.Stat(filepath.Join(database, "log")); errors.Is(missing, fs.ErrNotExist) {
		err = cmp.Or(os.MkdirAll(filepath.Dir(marker), 0o700), os.WriteFile(marker, nil, 0o600), os.MkdirAll(database, 0o700))
		m.count = max(m.read(0), 1<<28) + 2 // above all earlier backups, and after 1980
		err = cmp.Or(err, m.write())
	} else if m.count = m.read(0); m.count-m.read(1) > 1 { // a crash can fall between the two writes
		err = errRestored
	}
	info, statErr := os.Stat(marker)
	if err := cmp.Or(err, statErr); err != nil {
		return "", err
	}
	return changed(info).UTC().String(), nil
}

// read returns 0 for a missing file.
func (m *marks) read(i int) uint64 {
	info, err := os.Stat(m.files[i])
	if err != nil {
		return 0
	}
	return uint64(info.ModTime().Unix() / 2)
}

func setCount(name string, count uint64) error {
	return os.Chtimes(name, time.Time{}, time.Unix(2*int64(count), 0))
}

func (m *marks) write() error {
	for _, name := range m.files {
		file, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY, 0o600)
		if err == nil {
			err = cmp.Or(setCount(name, m.count), file.Sync(), file.Close())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// advance counts a new state twice, so that a database of the previous state does not pass for a crash.
func (m *marks) advance(state merkle.Fingerprint) (err error) {
	for i := 0; i < 2 && err == nil && state != m.state; i++ {
		m.count++
		err = m.write()
	}
	m.state = state
	return err
}

// present checks that the directory is still at its place, and was not restored.
func (f *syncedDir) present() error {
	opened, _ := f.root.Stat(private)
	if named, _ := os.Stat(filepath.Join(f.root.Name(), private)); !os.SameFile(opened, named) {
		return fmt.Errorf("%s has lost its %s; bring the directory back, or delete the database to fetch all files again", f.root.Name(), private)
	}
	if f.marks.read(0) != f.marks.count {
		return fmt.Errorf("%s was restored, or another node uses it; after a restore, delete the database", f.root.Name())
	}
	return nil
}

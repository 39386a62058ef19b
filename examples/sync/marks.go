package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/coterie-go/coterie/replication/merkle"
)

// marks reveals a restored folder or database, which would otherwise look like edits and deletions.
// Each of them has a file with a count of the changes, so an older state has a lower count.
type marks struct {
	files [2]string // in the folder, and in the database
	count uint64
	state merkle.Fingerprint // of the last count
}

// open compares the counts. It returns the time of the folder's marker, which differs in a copy that may be incomplete.
func (m *marks) open(dir, database string) (made string, err error) {
	m.files = [2]string{filepath.Join(dir, private, "count"), filepath.Join(database, "count")}
	marker := filepath.Join(dir, private, "marker")
	if _, missing := os.Stat(database); errors.Is(missing, fs.ErrNotExist) {
		err = cmp.Or(os.MkdirAll(filepath.Dir(marker), 0o700), os.WriteFile(marker, nil, 0o600), os.MkdirAll(database, 0o700))
		m.count = m.read(0) + 2 // backups from the time of an earlier database stay lower
	} else if m.count = m.read(0); m.count-m.read(1) > 1 { // a crash can fall between the two writes
		err = errors.New("the folder is missing, or of another time than the database")
	}
	info, statErr := os.Stat(marker)
	if err := cmp.Or(err, statErr); err != nil {
		return "", err
	}
	return changed(info).UTC().String(), nil
}

// read returns 0 for a missing or damaged file.
func (m *marks) read(i int) uint64 {
	text, _ := os.ReadFile(m.files[i])
	count, _ := strconv.ParseUint(string(text), 10, 64)
	return count
}

func (m *marks) write() error {
	for _, name := range m.files {
		file, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY, 0o600) // a crash after a truncation would lose the count
		if err == nil {
			_, err = fmt.Fprintf(file, "%020d", m.count)
			err = cmp.Or(err, file.Truncate(20), file.Sync(), file.Close())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// advance counts a new state twice, so that a database of the former state does not pass for a crash.
func (m *marks) advance(state merkle.Fingerprint) (err error) {
	for i := 0; i < 2 && err == nil && state != m.state; i++ {
		m.count++
		err = m.write()
	}
	m.state = state
	return err
}

// present checks that the folder is still at its place, and was not restored.
func (f *folder) present() error {
	opened, _ := f.root.Stat(private)
	if named, _ := os.Stat(filepath.Join(f.root.Name(), private)); !os.SameFile(opened, named) {
		return fmt.Errorf("%s has lost its %s; bring the folder back, or delete the database to fetch all files again", f.root.Name(), private)
	}
	if f.marks.read(0) != f.marks.count {
		return fmt.Errorf("%s was restored, or another node uses it; after a restore, delete the database", f.root.Name())
	}
	return nil
}

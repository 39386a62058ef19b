package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// ID numbers the backups of a Set, from 1.
type ID uint64

// Set is the backups in one place. It is safe for concurrent use, and needs no Close. The package comment says which
// calls wait for each other.
type Set struct {
	files    coterie.Snapshots
	locks    *locks
	reporter *reporter // nil without WithProgress
}

// Open returns the backups in a directory of their own. It makes the directory if needed, and changes nothing in it.
// Any number of Sets and processes may use the directory.
func Open(dir string) (*Set, error) {
	if dir == "" {
		return nil, errors.New("backup: the directory has no name")
	}
	if err := (vfs.OS{}).MkdirMode(filepath.Clean(dir), 0o700); err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	return &Set{files: directory(dir), locks: newLocks(directory(dir))}, nil
}

// New returns the backups in any storage, such as an adapter for a cloud store. Such a storage has no lock, so use one
// Set for it at a time. Do not pass the Snapshots of a node, because a node deletes the files that it does not know.
//
// A reader of the storage must return io.EOF itself only at the true end of a file. Any other error is a failed read.
func New(files coterie.Snapshots) *Set { return &Set{files: files, locks: newLocks("")} }

// scan returns the backups, oldest first, and the names of all data files.
func (s *Set) scan() (ids []ID, data map[string]bool, err error) {
	names, err := s.files.Names()
	if err != nil {
		return nil, nil, fmt.Errorf("backup: %w", err)
	}
	data = map[string]bool{}
	for _, name := range names {
		var p part
		switch _, _ = fmt.Sscanf(name, "%d-%x", &p.id, &p.identity); name {
		case p.id.file():
			ids = append(ids, p.id)
		case p.file():
			data[name] = true
		}
	}
	slices.Sort(ids)
	return ids, data, nil
}

// List returns the backups, oldest first.
func (s *Set) List() ([]ID, error) {
	ids, _, err := s.scan()
	return ids, err
}

// Info describes a backup.
type Info struct {
	Taken  time.Time `metric:"-"`
	Groups []string  `metric:"-"` // sorted
	Bytes  int64     `help:"Bytes of the data files that this backup has added."`
	Full   bool      `help:"It is 1 if the backup needs no file of an earlier backup."`

	// OneMoment says that all groups show the same moment, so that no transaction across them is cut in half. That holds
	// for a single group, and if all sources were a [TimedSource]. It is false if the manifest does not record it.
	OneMoment bool `help:"It is 1 if all groups of the backup show the same moment."`
}

// Info describes a backup without reading its data. The error is a [*FileError].
func (s *Set) Info(ctx context.Context, id ID) (Info, error) {
	m, err := s.readManifest(ctx, id)
	if err != nil {
		return Info{}, err
	}
	info := Info{Taken: m.taken, Groups: sortedNames(m.groups), Full: true}
	moments := map[uint64]bool{}
	for _, c := range m.groups {
		info.Bytes += c.last().size
		info.Full = info.Full && len(c.parts) == 1
		moments[c.last().identity>>groupBits] = true
	}
	info.OneMoment = len(moments) == 1
	return info, nil
}

// Origin tells from which store the backup of a group comes, so that you can notice a replaced store before [Set.Prune].
// The origin is that of the [View], or 0. The position grows with each change of one store; it is 0 if the Set cannot tell.
// The error is a [*FileError], with [ErrForeign] if the backup lacks the group.
func (s *Set) Origin(ctx context.Context, id ID, group string) (origin, position uint64, err error) {
	m, err := s.readManifest(ctx, id)
	if err != nil {
		return 0, 0, err
	}
	c, ok := m.groups[group]
	if !ok {
		return 0, 0, &FileError{File: id.file(), Err: fmt.Errorf("%w: it lacks the group %q", ErrForeign, group)}
	}
	position, err = s.position(ctx, group, c)
	return c.origin, position, err
}

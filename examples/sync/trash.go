package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"strings"
)

const (
	trashDirectory = private + "/trash"
	entryFormat    = trashDirectory + "/%012d"
	blockBytes     = 4096
)

// trash lists the files that the versions of peers have replaced or deleted. Each file has a numbered directory, with its whole path below.
type trash struct {
	limit, bytes int64
	next         int64             // the number of the next entry; a time could jump back
	entries      []trashEntry      // the oldest entry is first
	byHash       map[string]string // the files that have entered since the start
}

type trashEntry struct {
	directory, file, hash string
	bytes                 int64
}

// add counts a block for the file and for each of its directories, so that the limit also bounds the number of empty files.
func (t *trash) add(directory, file string, c content) {
	blocks := int64(strings.Count(strings.TrimPrefix(file, trashDirectory), "/"))
	e := trashEntry{directory: directory, file: file, hash: c.Hash, bytes: c.Size + blocks*blockBytes}
	t.entries = append(t.entries, e)
	t.bytes += e.bytes
	t.byHash[e.hash] = file
}

func (t *trash) dropOldest() {
	e := t.entries[0]
	t.entries = t.entries[1:]
	t.bytes -= e.bytes
	if t.byHash[e.hash] == e.file {
		delete(t.byHash, e.hash)
	}
}

// openTrash counts the entries of earlier starts.
func (f *syncedDir) openTrash() error {
	f.trash = trash{limit: int64(min(*trashMiB, 1<<40)) << 20, byHash: map[string]string{}}
	directories, _ := fs.Glob(f.root.FS(), trashDirectory+"/*") // the pattern is valid
	for _, directory := range directories {
		var number int64
		if _, err := fmt.Sscanf(directory, entryFormat, &number); err != nil {
			continue // the user has put it there
		}
		f.trash.next = max(f.trash.next, number+1)
		file := directory
		var size int64
		err := fs.WalkDir(f.root.FS(), directory, func(name string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			info, err := entry.Info()
			if err == nil {
				file = name
				size += info.Size()
			}
			return err
		})
		if err != nil {
			return err
		}
		f.trash.add(directory, file, content{Size: size})
	}
	return nil
}

// isLastCopy reports whether the content of a file leaves the directory with its successor.
// Other files stay out of the trash, or else a large rename would push last copies out.
func (f *syncedDir) isLastCopy(v, successor version) bool {
	return v.Kind == regular && v.Hash != successor.Hash && f.holder(v.Hash, v.Name) == ""
}

// discard puts a file into the trash, and then calls replace. That takes time, so replace must look for a new edit of the user.
func (f *syncedDir) discard(v version, replace func() error) error {
	directory := fmt.Sprintf(entryFormat, f.trash.next)
	file := path.Join(directory, v.Name)
	f.trash.next++
	if err := f.duplicate(v, file); err != nil {
		return errors.Join(err, f.root.RemoveAll(directory))
	}
	err := replace()
	if err != nil && f.holder(v.Hash, "") != "" { // the file has stayed, and retries must not fill the trash
		return errors.Join(err, f.root.RemoveAll(directory))
	}
	f.trash.add(directory, file, v.content)
	return err
}

// duplicate gives a file a second, durable name. After a rename, a crash would look like a deletion by the user.
func (f *syncedDir) duplicate(v version, file string) error {
	if err := f.root.MkdirAll(path.Dir(file), 0o700); err != nil {
		return err
	}
	err := f.root.Link(v.Name, file)
	if err != nil { // some file systems have no hard links
		err = f.store(v.content, file, f.read(v.Name))
	}
	for name := file; name != private; name = path.Dir(name) {
		err = cmp.Or(err, f.syncParent(name))
	}
	return err
}

// trimTrash deletes the oldest entries over the limit. The newest entry stays, however large it is.
// It follows a whole pull, because a renamed file may be in the trash until its new name arrives. Such entries go first.
func (f *syncedDir) trimTrash() {
	f.work.Lock()
	defer f.work.Unlock()
	if f.trash.bytes <= f.trash.limit {
		return
	}
	var returned, last []trashEntry
	for _, e := range f.trash.entries {
		if f.holder(e.hash, "") != "" {
			returned = append(returned, e)
		} else {
			last = append(last, e)
		}
	}
	f.trash.entries = slices.Concat(returned, last)
	for f.trash.bytes > f.trash.limit && len(f.trash.entries) > 1 {
		oldest := f.trash.entries[0]
		if err := f.root.RemoveAll(oldest.directory); err != nil {
			slog.Warn("sync: cannot delete from the trash", "file", oldest.file, "err", err)
		} else {
			slog.Info("sync: the trash is over -trash-mib", "deleted", oldest.file)
		}
		f.trash.dropOldest()
	}
}

// holder returns a name in the directory that has a content now, or "". It passes over the name except.
func (f *syncedDir) holder(hash, except string) string {
	for name := range f.holders[hash] {
		if name == except {
			continue
		}
		if now, err := f.inspect(name); err == nil && now.Hash == hash {
			return name
		}
	}
	return ""
}

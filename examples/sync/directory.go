package main

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/replication/merkle"
	"github.com/coterie-go/coterie/replication/wal"
)

// private holds the downloads in progress and the trash, and marks the directory as present.
const private = ".sync"

// syncedDir is the user's directory with its index.
type syncedDir struct {
	index
	root *os.Root
	// actor names this start of the node in vectors. So a lost or older database never gives two edits one number.
	actor           coterie.NodeID
	sent, conflicts atomic.Int64

	work    sync.Mutex // one scan or one change at a time; guards the following fields
	hashes  map[string]stamped
	busy    map[string]bool // names in a download
	failed  map[string]failure
	marks   marks
	trash   trash
	scanned bool // the database is not new
}

type stamped struct {
	content
	changed time.Time
}

type status struct {
	Names            int // deleted names included
	Fingerprint      merkle.Fingerprint
	Conflicts, Bytes int64 // since the start: conflicts kept, and bytes of files sent
	Skipped          map[string][]string
}

func (f *syncedDir) status() status {
	f.mu.Lock()
	defer f.mu.Unlock()
	return status{len(f.versions), f.tree.Root(), f.conflicts.Load(), f.sent.Load(), maps.Clone(f.problems)}
}

func openDirectory(id coterie.NodeID, dir, database string) (*syncedDir, error) {
	dir, dirErr := filepath.Abs(dir)
	database, err := filepath.Abs(database)
	if inside, _ := filepath.Rel(dir, database); filepath.IsLocal(inside) || dirErr != nil || err != nil {
		return nil, cmp.Or(dirErr, err, errors.New("-dir holds the key and the database, so it must be outside of -folder"))
	}
	f := &syncedDir{actor: id + "~" + coterie.NodeID(rand.Text()[:10]), hashes: map[string]stamped{}, busy: map[string]bool{}}
	f.failed = map[string]failure{}
	made, err := f.marks.open(dir, database)
	if err == nil {
		err = f.open(id+" with the marker of "+coterie.NodeID(made), filepath.Join(database, "log"))
	}
	if err == nil { // the open log keeps other processes away from the database
		err = f.marks.write()
	}
	if errors.Is(err, errRestored) || errors.Is(err, fs.ErrNotExist) || errors.As(err, new(*wal.OwnerError)) {
		return nil, fmt.Errorf("%w; after a restore, chmod -R or chown -R of %s, delete %s", err, dir, database)
	} else if err != nil {
		return nil, err
	}
	f.scanned = len(f.versions) > 0
	if f.root, err = os.OpenRoot(dir); err == nil {
		err = f.openTrash()
		parts, _ := fs.Glob(f.root.FS(), download+"*") // only a crash leaves them
		for _, part := range parts {
			err = cmp.Or(err, f.root.Remove(part))
		}
	}
	return f, err
}

func (f *syncedDir) close() { _, _ = f.log.Close(), f.root.Close() } // a scan makes up for unsaved records

// inspect returns the content at a name. File times only spare it from reading an unchanged file.
func (f *syncedDir) inspect(name string) (content, error) {
	for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) { // os.Root follows links that stay inside
		if info, err := f.root.Lstat(parent); err == nil && info.Mode()&fs.ModeSymlink != 0 {
			return content{}, errors.New("it is below a symbolic link")
		}
	}
	info, err := f.root.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR):
		return content{}, nil
	case err != nil:
		return content{}, err
	case info.IsDir():
		return content{Kind: directory}, nil
	case !info.Mode().IsRegular():
		return content{}, errors.New("it is a symbolic link or a special file")
	}
	if known := f.hashes[name]; known.changed.Equal(changed(info)) && known.Size == info.Size() && known.Mode == info.Mode().Perm() {
		return known.content, nil
	}
	file, err := f.root.Open(name)
	if err != nil {
		return content{}, err
	}
	sum, settled := sha256.New(), time.Since(changed(info)).Abs() > 2*time.Second // two edits can have one time
	size, err := io.Copy(sum, file)
	c := content{regular, hex.EncodeToString(sum.Sum(nil)), size, info.Mode().Perm()}
	if after, statErr := f.root.Lstat(name); statErr != nil || !changed(after).Equal(changed(info)) {
		err = errors.New("it is being written")
	}
	if err == nil && settled {
		f.hashes[name] = stamped{c, changed(info)}
	}
	return c, errors.Join(err, file.Close())
}

// refresh gives a name a new version if the user has changed it.
func (f *syncedDir) refresh(name string) error {
	now, err := f.inspect(name)
	if err != nil {
		return err
	}
	return f.update(name, now)
}

func (f *syncedDir) update(name string, now content) error {
	old := f.versions[name]
	if now == old.content {
		return nil
	}
	err := f.checkCase(name)
	if now.Kind == deleted {
		err = f.present()
	}
	if err != nil {
		return err
	}
	v, ok := f.promised[name]
	if !ok || v.content != now {
		v = version{content: now, Name: name, Seen: old.Seen.Clone(), Unknown: !f.scanned}
		v.Edit = clock.Dot{Node: f.actor, Seq: v.Seen.Tick(f.actor)}
		v.Former = append([]string{old.mark()}, old.Former[:min(7, len(old.Former))]...)
	}
	f.note(record{version: v})
	return nil
}

// scan notes the user's changes. Its error is final.
func (f *syncedDir) scan() error {
	f.work.Lock()
	defer f.work.Unlock()
	var last, problems []string
	skip := func(name string, err error) bool {
		if err != nil {
			problems = append(problems, fmt.Sprintf("%q: %v", name, err))
		}
		return err != nil
	}
	if err := f.present(); err != nil {
		return err
	}
	// The scan finds deletions before the walk, and notes them after it. Peers then learn the new name of a renamed file first.
	for _, name := range slices.Collect(maps.Values(f.spelling)) {
		if now, err := f.inspect(name); err != nil || now.Kind == deleted || f.update(name, now) != nil {
			last = append(last, name)
		}
	}
	err := fs.WalkDir(f.root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if name == "." {
			return err
		}
		if known := f.versions[name].Kind != deleted; name == private || skip(name, err) || !known && skip(name, checkName(name)) {
			return map[bool]error{true: fs.SkipDir}[entry.IsDir()]
		} else if !known && f.refresh(name) != nil {
			last = append(last, name) // a deletion may free its spelling
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, name := range last {
		skip(name, f.refresh(name))
	}
	f.scanned = true
	f.report("scan", problems)
	if err := f.present(); err != nil {
		return err
	}
	return cmp.Or(f.marks.advance(f.status().Fingerprint), f.save(), f.compact())
}

// setAside renames a file to the name of a conflict. It replaces no other content.
func (f *syncedDir) setAside(v version) error {
	node, _, _ := strings.Cut(string(v.Edit.Node), "~")
	dir, base := path.Split(v.Name)
	first := dir + strings.ToValidUTF8(base[:min(len(base), 200)], "") + ".conflict-" + url.QueryEscape(node)
	for n, name := 2, first; ; n, name = n+1, fmt.Sprint(first, "-", n) {
		if there, err := f.inspect(name); err != nil {
			return err
		} else if there.Kind == deleted || there.Hash == v.Hash {
			f.conflicts.Add(1)
			slog.Info("sync: conflict", "kept", name)
			return f.root.Rename(v.Name, name)
		}
	}
}

// makeParents makes the directories above a name. A file in their place becomes a conflict.
func (f *syncedDir) makeParents(name string) error {
	parent := path.Dir(name)
	if parent == "." {
		return nil
	}
	err := f.makeParents(parent)
	if err == nil {
		err = cmp.Or(f.refresh(parent), f.checkCase(parent))
	}
	if err == nil && f.versions[parent].Kind == regular {
		err = f.setAside(f.versions[parent])
	}
	if err == nil && f.versions[parent].Kind != directory {
		err = cmp.Or(f.root.Mkdir(parent, 0o700), f.syncParent(parent))
	}
	return err
}

// syncParent makes a change of a name durable. Otherwise a power failure would look like an edit.
func (f *syncedDir) syncParent(name string) error {
	if runtime.GOOS == "windows" {
		return nil // it has no such call
	}
	dir, err := f.root.Open(path.Dir(name))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

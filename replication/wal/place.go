package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// CheckPlace returns an error that wraps fs.ErrNotExist if the directory was renamed, removed or replaced while the log was open.
// A node then leaves the snapshots in that place alone, because they may belong to a restored copy.
func (l *Log) CheckPlace() error { return l.fs.CheckPlace() }

// CheckPlace is [Log.CheckPlace] for the stream's log.
func (s *Stream) CheckPlace() error { return s.log.CheckPlace() }

var errMoved = errors.New("the log was renamed, removed or replaced while it was open; stop a node before you move its files")

// witness is an open file of the log. While it is open, no other file gets its inode number.
type witness struct {
	path string
	info fs.FileInfo // nil before the file is known, and on a simulated file system
}

// check returns an error that wraps errMoved and fs.ErrNotExist, if the path no longer leads to the file.
func (w witness) check() error {
	if w.info == nil {
		return nil
	}
	found, err := os.Stat(w.path)
	replaced := err == nil && !os.SameFile(found, w.info)
	if replaced || errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w: %w", w.path, fs.ErrNotExist, errMoved)
	}
	return err
}

// placedFS is the file system of an open log. It changes files only while the path of the directory leads to this log.
//
// Suppose that an operator puts a copy in the place of the directory. The log would add its segments and ends to the copy, and
// remove segments that the copy needs.
//
// Files identify the log better than its directory does, because a mount point is emptied and not replaced. An os.Root would
// follow a renamed directory, but it rejects symbolic links to segments on another disk. Without it, a check and its change are
// two system calls.
type placedFS struct {
	vfs.FS

	mu         sync.Mutex // held during a check, so that its segment stays the head
	lock, head witness
}

func (p *placedFS) setLock(path string) error { return p.set(&p.lock, path) }
func (p *placedFS) setHead(path string) error { return p.set(&p.head, path) }

func (p *placedFS) set(w *witness, path string) error {
	if _, onDisk := p.FS.(vfs.OS); !onDisk {
		return nil
	}
	info, err := os.Stat(path)
	// The previous witnesses prove that the new witness is not a file of another directory.
	if err := errors.Join(p.CheckPlace(), err); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	*w = witness{path, info}
	return nil
}

// CheckPlace needs only one witness: a log whose lock file was deleted is intact, and a
// node whose head was deleted can still save its state in a snapshot.
func (p *placedFS) CheckPlace() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lock.check() == nil {
		return nil
	}
	return p.head.check()
}

// checkHead also notices a restore that has replaced the segments and kept the lock file, as rsync does.
func (p *placedFS) checkHead() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.head.check()
}

// Open checks afterwards, so the file is the log's own even if the directory moves during the call.
func (p *placedFS) Open(name string) (vfs.File, error) {
	f, err := p.FS.Open(name)
	moved := p.CheckPlace()
	if moved == nil {
		return f, err
	}
	if err == nil {
		_ = f.Close() // nothing was written
	}
	return nil, moved
}

func (p *placedFS) Create(name string, size int64) (vfs.File, error) {
	if err := p.CheckPlace(); err != nil {
		return nil, err
	}
	return p.FS.Create(name, size)
}

func (p *placedFS) Rename(from, to string) error {
	if err := p.CheckPlace(); err != nil {
		return err
	}
	return p.FS.Rename(from, to)
}

func (p *placedFS) Remove(name string) error {
	if err := p.CheckPlace(); err != nil {
		return err
	}
	return p.FS.Remove(name)
}

package wal

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// Snapshots is a directory of snapshots, each in one file. It is the coterie.Snapshots on disk. A snapshot replaces the
// snapshot of the same name wholly or not at all, also across a crash. It is written under a temporary name, synced and
// renamed, and then the directory is synced. Every method is safe for concurrent use. One process at a time may have the
// directory open; give it to the node that holds the log.
type Snapshots struct {
	dir string
	fs  vfs.FS

	mu   sync.Mutex // guards tmps; also keeps Create out of a remade directory until the directory is durable
	tmps uint64     // counts temporary names
}

var _ coterie.Snapshots = (*Snapshots)(nil)

// OpenSnapshots opens a directory of snapshots, making it if need be, and removes what unfinished ones left in it.
//
// New snapshots get the mode of the existing snapshots, or else of the log in the directory "log" beside dir. Without both they are private.
func OpenSnapshots(dir string) (*Snapshots, error) { return openSnapshots(snapshotSystem(dir), dir) }

func openSnapshots(fsys vfs.FS, dir string) (*Snapshots, error) {
	if dir == "" {
		return nil, errors.New("wal: the snapshots' directory has no name")
	}
	if err := fsys.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	names, err := fsys.List(dir)
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, tmpSufx) {
			if err := fsys.Remove(filepath.Join(dir, name)); err != nil {
				return nil, fmt.Errorf("wal: %w", err)
			}
		}
	}
	// The rename of a visible snapshot may not be durable yet. It must be durable before anyone relies on the snapshot.
	if err := fsys.SyncDir(dir); err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	return &Snapshots{dir: dir, fs: fsys}, nil
}

// path returns the file of a snapshot. Names must be plain file names on every system.
func (s *Snapshots) path(name string) (string, error) {
	bad := name == "" || len(name) > maxName-32 || name[0] == '.' || strings.HasSuffix(name, tmpSufx) ||
		strings.ContainsAny(name, "/\\:\x00") || !filepath.IsLocal(name)
	if bad {
		return "", fmt.Errorf("wal: %q cannot name a snapshot", name)
	}
	return filepath.Join(s.dir, name), nil
}

// Create starts a snapshot. The snapshot is durable and visible when the writer's Close returns nil. It does not exist
// after an error of Write or Close, after Abort (which every writer has), or after a crash before Close. A snapshot
// that had the name before then still exists. There is one exception. If the very last step of Close fails, the sync of
// the directory, the new snapshot is visible, but a crash may yet bring the old one back.
//
// If the directory is gone and its parent exists, Create makes the directory again.
//
// A name is a plain file name: no path, no leading dot, no ".tmp" at its end.
func (s *Snapshots) Create(name string) (io.WriteCloser, error) {
	path, err := s.path(name)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tmps++
	tmp := path + "." + strconv.FormatUint(s.tmps, 10) + tmpSufx
	f, err := s.fs.Create(tmp, 0)
	if errors.Is(err, fs.ErrNotExist) {
		if err = s.remake(); err == nil {
			f, err = s.fs.Create(tmp, 0)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	w := &snapshotWriter{fs: s.fs, f: f, path: path, tmp: tmp}
	w.buf = bufio.NewWriterSize(&appender{f: f}, chunkSize)
	return w, nil
}

// remake makes the directory again, but not its parent: a missing parent may be a disk that is no longer mounted.
func (s *Snapshots) remake() error {
	if _, err := s.fs.List(filepath.Join(s.dir, "..")); err != nil {
		return err
	}
	return s.fs.MkdirAll(s.dir)
}

// Open reads a snapshot. The reader goes on reading the same bytes when the snapshot is replaced or removed meanwhile.
// If the snapshot does not exist, the error is fs.ErrNotExist.
func (s *Snapshots) Open(name string) (io.ReadCloser, error) {
	path, err := s.path(name)
	if err != nil {
		return nil, err
	}
	f, err := s.fs.OpenRead(path)
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	size, err := f.Size()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("wal: %w", err), f.Close())
	}
	return snapshotReader{io.NewSectionReader(f, 0, size), f}, nil
}

// Remove deletes a snapshot. It returns no error if the snapshot does not exist.
func (s *Snapshots) Remove(name string) error {
	path, err := s.path(name)
	if err != nil {
		return err
	}
	blocks := s.fs.Hold(path)
	err = s.fs.Remove(path)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = s.fs.SyncDir(s.dir)
	}
	switch {
	case blocks == nil:
	case err == nil:
		blocks.Free()
	default:
		blocks.Drop()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("wal: %w", err)
	}
	return nil
}

// Names lists the snapshots, sorted.
func (s *Snapshots) Names() ([]string, error) {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		_, err := s.path(name)
		return err != nil
	})
	slices.Sort(names)
	return names, nil
}

// snapshotReader reads a file from its start.
type snapshotReader struct {
	*io.SectionReader
	file vfs.File
}

func (r snapshotReader) Close() error { return r.file.Close() }

// DropCache makes the next reads come from the disk.
func (r snapshotReader) DropCache() { r.file.DropCache() }

// appender writes a file from its start, and passes it to the disk in steps. One sync of a whole snapshot would fill the
// disk's queue, and the next sync of the log would wait behind all of it.
type appender struct {
	f      vfs.File
	off    int64
	passed int64 // the bytes before this offset are on their way to the disk
}

// writeBackStep is the size of such a step. At most two steps are in flight.
const writeBackStep = 512 << 10

func (a *appender) Write(b []byte) (int, error) {
	n, err := a.f.WriteAt(b, a.off)
	a.off += int64(n)
	for err == nil && a.off-a.passed >= writeBackStep {
		err = a.f.WriteBack(a.passed, writeBackStep)
		a.passed += writeBackStep
	}
	return n, err
}

// snapshotWriter writes one snapshot. It is not safe for concurrent use.
type snapshotWriter struct {
	fs        vfs.FS
	f         vfs.File
	buf       *bufio.Writer
	path, tmp string
	err       error // the first error of Write
	done      bool
	result    error // the result of the first Close
}

var errAborted = errors.New("wal: the snapshot was given up")

func (w *snapshotWriter) Write(b []byte) (int, error) {
	if w.done {
		return 0, fmt.Errorf("wal: %s: %w", w.path, coterie.ErrClosed)
	}
	n, err := w.buf.Write(b)
	if err != nil && w.err == nil {
		w.err = fmt.Errorf("wal: %w", err)
	}
	return n, err
}

// Close makes the snapshot durable and visible. Closing twice returns the same again.
func (w *snapshotWriter) Close() error {
	if !w.done {
		w.done, w.result = true, w.finish()
	}
	return w.result
}

func (w *snapshotWriter) finish() error {
	err := w.err
	if err == nil {
		err = w.buf.Flush()
	}
	if err == nil {
		err = w.f.Sync()
	}
	if err := errors.Join(err, w.f.Close()); err != nil {
		return errors.Join(fmt.Errorf("wal: %w", err), w.fs.Remove(w.tmp))
	}
	if err := w.fs.Rename(w.tmp, w.path); err != nil {
		return errors.Join(fmt.Errorf("wal: %w", err), w.fs.Remove(w.tmp))
	}
	if err := w.fs.SyncDir(filepath.Dir(w.path)); err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	return nil
}

// Abort gives the snapshot up and removes the written part; after Close it does nothing.
func (w *snapshotWriter) Abort() {
	if w.done {
		return
	}
	w.done, w.result = true, errAborted
	_ = w.f.Close()
	_ = w.fs.Remove(w.tmp) // else OpenSnapshots will
}

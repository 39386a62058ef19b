package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// Inspection is a log that is open for reading only. Until Close, [Open] returns ErrLocked, unless the directory has no lock file.
type Inspection struct {
	Owner     coterie.NodeID // empty if the header of the newest segment is unreadable
	TornBytes int64          // the length of the torn tail that Open would cut

	log   *Log
	fault error // that Open would return
}

// Inspect checks a log as Open does, but creates and changes no file. It returns [ErrLocked] if the log is open, and
// fs.ErrNotExist if the directory has no log. Replay reports the faults of the content.
func Inspect(dir string) (*Inspection, error) {
	cfg := Config{Dir: dir, fs: readOnly{}}.withDefaults()
	l := &Log{cfg: cfg, fs: &placedFS{FS: cfg.fs}, lock: io.NopCloser(nil), anyOwner: true, streams: map[string]*stream{}}
	lock := filepath.Join(dir, lockName)
	_, err := os.Stat(lock)
	if err == nil {
		l.lock, err = vfs.LockFile(lock, true, 0o600)
	}
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("%w: %s", ErrLocked, dir)
	}
	if l.lock == nil || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("wal: %w", err)
	}
	end, err := l.scan()
	if l.anyOwner && (err == nil || errors.Is(err, fs.ErrNotExist)) {
		return nil, errors.Join(fmt.Errorf("wal: no log in %s: %w", dir, fs.ErrNotExist), l.lock.Close())
	}
	return &Inspection{Owner: l.cfg.Owner, TornBytes: end.torn, log: l, fault: err}, nil
}

// Replay calls f with each record of the default stream, up to the first fault or the first error of f. It returns the error that
// Open would return, such as a [*CorruptionError], and otherwise the error of f.
func (in *Inspection) Replay(f func(record []byte) error) error {
	s := in.log.streams[""]
	if s == nil {
		return in.fault
	}
	s.release()
	parts, end := s.parts()
	p := replayer{next: s.low, end: max(end, s.low), f: f}
	return cmp.Or(in.fault, p.run(in.log, parts))
}

// Close releases the directory. Call it once.
func (in *Inspection) Close() (err error) {
	if f := in.log.head.f; f != nil {
		err = f.Close()
	}
	return errors.Join(err, in.log.lock.Close())
}

// InspectSnapshots returns a directory of snapshots for reading only. Its Create and Remove return fs.ErrPermission.
func InspectSnapshots(dir string) *Snapshots { return &Snapshots{dir: dir, fs: readOnly{}} }

// readOnly is the operating system's file system for an inspection.
type readOnly struct{ vfs.OS }

func (readOnly) Create(string, int64) (vfs.File, error) { return nil, fs.ErrPermission }
func (readOnly) Hold(string) vfs.Blocks                 { return nil }
func (readOnly) Remove(string) error                    { return fs.ErrPermission }

func (r readOnly) Open(name string) (vfs.File, error) { return r.OpenRead(name) }

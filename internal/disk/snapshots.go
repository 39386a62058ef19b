package disk

import (
	"io"

	"github.com/coterie-go/coterie"
)

// Aborter is the optional method of a snapshot's writer.
type Aborter interface{ Abort() }

// AborterOf returns the Aborter of a snapshot's writer, or nil.
//
// A wrapper without Abort may hold a buffer, a lock or a goroutine until its Close. So it is closed after the Abort of the
// inner writer, when its last bytes can no longer be published.
func AborterOf(w io.WriteCloser) Aborter {
	if own, ok := w.(Aborter); ok {
		return own
	}
	if inner, ok := coterie.As[Aborter](w); ok {
		return wrappedAborter{inner, w}
	}
	return nil
}

type wrappedAborter struct {
	inner   Aborter
	wrapper io.Closer
}

func (a wrappedAborter) Abort() {
	a.inner.Abort()
	_ = a.wrapper.Close() // it fails, because the snapshot is discarded
}

// DropCache makes the next reads of a snapshot come from the disk, if its reader can. The page cache would hide damage
// until the machine restarts.
func DropCache(r io.ReadCloser) {
	if file, ok := coterie.As[interface{ DropCache() }](r); ok {
		file.DropCache()
	}
}

// Beside returns snapshots that reject each change while the directory of their journal is moved.
// The caller must also call [CheckWrapper].
//
// Suppose that an operator puts a copy in the place of a running node's directory.
// After its next snapshot, the node would remove the previous snapshot, which the log of the copy needs.
func Beside(journal coterie.Journal, files coterie.Snapshots) coterie.Snapshots {
	if place, ok := coterie.As[Place](journal); ok {
		return guarded{files, place}
	}
	return files
}

type guarded struct {
	coterie.Snapshots
	place Place
}

func (g guarded) Create(name string) (io.WriteCloser, error) {
	if err := g.place.CheckPlace(); err != nil {
		return nil, err
	}
	file, err := g.Snapshots.Create(name)
	if err != nil {
		return nil, err
	}
	w := guardedWriter{file, AborterOf(file), g.place}
	if w.aborter != nil {
		return abortableWriter{w}, nil
	}
	return w, nil
}

func (g guarded) Remove(name string) error {
	if err := g.place.CheckPlace(); err != nil {
		return err
	}
	return g.Snapshots.Remove(name)
}

type guardedWriter struct {
	io.WriteCloser
	aborter Aborter // may be nil
	place   Place
}

// Close fails if the directory has moved since Create. A writer without Abort then stays open.
//
// Suppose that a copy has taken its place, with a part of the unfinished file. Close would publish that part in the copy.
// The moved log would then name a snapshot that its own directory lacks.
func (w guardedWriter) Close() error {
	if err := w.place.CheckPlace(); err != nil {
		if w.aborter != nil {
			w.aborter.Abort()
		}
		return err
	}
	if err := w.WriteCloser.Close(); err != nil {
		return err
	}
	return w.place.CheckPlace() // the sync may have taken long
}

type abortableWriter struct{ guardedWriter }

func (w abortableWriter) Abort() { w.aborter.Abort() }

// Package snap stores the snapshots of a replicated state machine and sends them between nodes. A [Directory] writes the
// files, and compares them with their description in the journal. A [ChunkIO] reads and writes the chunks of a snapshot.
//
// A [Sender] and a [Receiver] are the two ends of a transfer inside a coterie.Core. They hold its state and its rules. The
// protocol encodes the messages, emits the events, and chooses the snapshot. Times count as in a [Window].
package snap

import (
	"bufio"
	"cmp"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/internal/eof"
)

// File describes a snapshot: its name, size and checksum.
type File struct {
	Name     string
	Size     int64  // bytes
	Checksum uint64 // xxhash64 of the content
}

// Directory is the place where a package stores its snapshots.
type Directory struct {
	Files   coterie.Snapshots
	Package string // begins the errors
	Corrupt error  // wrapped by the error for a corrupt file
}

func (f Directory) wrong(name string, err error) error {
	return fmt.Errorf("%s: snapshot %s: %w", f.Package, name, err)
}

// meter counts and sums the written bytes, and fails when it is stopped.
type meter struct {
	hash    *xxhash.Digest
	size    int64
	stopped func() bool
}

func (m *meter) Write(p []byte) (int, error) {
	if m.stopped != nil && m.stopped() {
		return 0, coterie.ErrClosed
	}
	m.size += int64(len(p))
	return m.hash.Write(p)
}

// Save writes a snapshot, which is durable on return. It fails as soon as stopped returns true; stopped may be nil.
func (f Directory) Save(name string, write func(io.Writer) error, stopped func() bool) (File, error) {
	w, err := f.Files.Create(name)
	if err != nil {
		return File{}, f.wrong(name, err)
	}
	complete := false
	defer func() {
		if !complete { // also after a panic of write
			f.abort(name, w)
		}
	}()
	m := &meter{hash: xxhash.New(), stopped: stopped}
	buffered := bufio.NewWriterSize(io.MultiWriter(m, w), 64<<10)
	if err = write(buffered); err == nil {
		err = buffered.Flush()
	}
	if err != nil {
		return File{}, f.wrong(name, err)
	}
	complete = true
	if err := w.Close(); err != nil {
		return File{}, f.wrong(name, err)
	}
	return File{Name: name, Size: m.size, Checksum: m.hash.Sum64()}, nil
}

// abort discards a snapshot in progress.
func (f Directory) abort(name string, w io.WriteCloser) {
	if a := disk.AborterOf(w); a != nil {
		a.Abort()
		return
	}
	// Without Abort, Close makes the snapshot visible, and Remove deletes it at once. A crash in between leaves an
	// orphan for the next start.
	_ = w.Close()
	_ = f.Files.Remove(name)
}

// Load passes the content of a snapshot to restore. It reads the file twice, because a state machine must never see
// corrupt data.
func (f Directory) Load(s File, restore func(io.Reader) error) error {
	if err := f.Verify(s, nil); err != nil {
		return err
	}
	r, err := f.Files.Open(s.Name)
	if err != nil {
		return f.wrong(s.Name, err)
	}
	defer func() { _ = r.Close() }() // read only: nothing is lost
	content := eof.NewReader(r)
	err = restore(content)
	err = cmp.Or(content.Err(), err) // restore may have taken a failed read for the end, or for damage
	if err != nil {
		return f.wrong(s.Name, err)
	}
	return nil
}

// Verify compares a snapshot with its description. Without a pace it reads at full speed.
func (f Directory) Verify(s File, pace *disk.Pace) error {
	r, err := f.Files.Open(s.Name)
	if err != nil {
		return f.wrong(s.Name, err)
	}
	var content io.Reader = r
	if pace != nil {
		content = pace.Reader(r)
	}
	hash := xxhash.New()
	size, err := io.Copy(hash, content)
	_ = r.Close() // read only: nothing is lost
	switch {
	case err != nil:
		return f.wrong(s.Name, err)
	case size != s.Size:
		return fmt.Errorf("%w: %s has %d bytes, the journal says %d", f.Corrupt, s.Name, size, s.Size)
	case hash.Sum64() != s.Checksum:
		return fmt.Errorf("%w: %s has checksum %016x, the journal says %016x", f.Corrupt, s.Name, hash.Sum64(), s.Checksum)
	}
	return nil
}

// RemoveOrphans deletes all listed snapshots except the snapshot that a record names. A crash can leave such orphans:
// snapshots that were in progress, and snapshots that were about to be removed.
func (f Directory) RemoveOrphans(names []string, named string) error {
	for _, name := range names {
		if name == named {
			continue
		}
		if err := f.Files.Remove(name); err != nil {
			return fmt.Errorf("%s: orphaned snapshot %s: %w", f.Package, name, err)
		}
	}
	return nil
}

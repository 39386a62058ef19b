package host

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
)

// MemorySnapshots is a directory of snapshots in memory, to go with a MemoryJournal. It is for tests, examples and data
// that may be lost with the process. The zero value is ready to use. It is safe for concurrent use.
type MemorySnapshots struct {
	mu    sync.Mutex // guards files
	files map[string][]byte
}

var _ coterie.Snapshots = (*MemorySnapshots)(nil)

// memorySnapshot is a snapshot during its writing, by one goroutine.
type memorySnapshot struct {
	bytes.Buffer
	directory *MemorySnapshots
	name      string
	over      bool
}

// Create starts a snapshot, which exists once its writer is closed.
func (m *MemorySnapshots) Create(name string) (io.WriteCloser, error) {
	return &memorySnapshot{directory: m, name: name}, nil
}

func (s *memorySnapshot) Close() error {
	if s.over {
		return fmt.Errorf("host: snapshot %s is closed already", s.name)
	}
	s.over = true
	s.directory.mu.Lock()
	defer s.directory.mu.Unlock()
	if s.directory.files == nil {
		s.directory.files = make(map[string][]byte)
	}
	s.directory.files[s.name] = s.Bytes()
	return nil
}

// Abort discards the snapshot.
func (s *memorySnapshot) Abort() { s.over = true }

// Open reads a snapshot in its current state, even if the snapshot is replaced or removed meanwhile.
func (m *MemorySnapshots) Open(name string) (io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	content, ok := m.files[name]
	if !ok {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return io.NopCloser(bytes.NewReader(content)), nil
}

// Remove deletes a snapshot. A missing snapshot is not an error.
func (m *MemorySnapshots) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.files, name)
	return nil
}

// Names lists the snapshots, sorted.
func (m *MemorySnapshots) Names() ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.files)), nil
}

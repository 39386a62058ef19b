package consensus

import (
	"errors"
	"io"
	"io/fs"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
)

// SnapshotFiles performs the snapshot I/O that a Core requests through events. Use it when you run a Core in your own loop; a
// [Driver] does this work itself. It is not safe for concurrent use. The caller must close it.
type SnapshotFiles struct {
	node   coterie.NodeID
	store  coterie.Snapshots
	chunks *snap.ChunkIO
	saves  atomic.Uint64
	swept  bool // the spool of the previous incarnation is removed
}

// NewSnapshotFiles returns the SnapshotFiles for a node's snapshot store. Make one for each incarnation of the Core.
func NewSnapshotFiles(node coterie.NodeID, store coterie.Snapshots) *SnapshotFiles {
	return &SnapshotFiles{node: node, store: store, chunks: snap.NewChunkIO(directory(store))}
}

// Handle serves the events ReadChunk, WriteChunk and Superseded, and ignores every other event. If it returns a function, call
// that function with the Core between two steps. An error means that a superseded file could not be removed. The file then
// stays until RemoveOthers.
func (f *SnapshotFiles) Handle(event any) (reply func(now time.Time, core Core), err error) {
	if !f.swept {
		f.swept = true
		f.removeSpool()
	}
	switch e := event.(type) {
	case ReadChunk:
		data, err := f.chunks.Read(e.Name, e.Offset, e.Limit)
		return func(now time.Time, core Core) { core.ChunkRead(now, e.ID, data, err) }, nil
	case WriteChunk:
		err := f.chunks.Write(snap.File(e.Snapshot), e.Offset, e.Data)
		return func(now time.Time, core Core) { core.ChunkWritten(now, e.ID, err) }, nil
	case Superseded:
		return nil, f.chunks.Remove(e.Name)
	}
	return nil, nil
}

// removeSpool removes the spool of the previous incarnation. No record names its files, so no Superseded will.
func (f *SnapshotFiles) removeSpool() {
	names, _ := f.store.Names() // after an error, the files stay until RemoveOthers or the next start
	for _, name := range names {
		if strings.HasPrefix(name, replica.SpoolPrefix) {
			_ = f.store.Remove(name)
		}
	}
}

// Save writes a snapshot of the state through an index, under a new name. It is durable on return: hand it to Core.Compact.
func (f *SnapshotFiles) Save(index uint64, write func(io.Writer) error) (Snapshot, error) {
	// The current files stand for the incarnation. A random number would keep a simulation from repeating.
	names, err := f.store.Names()
	// Without the list, this run could reuse a file name. The new file would replace the snapshot that the journal names.
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // Create may make the directory again
		return Snapshot{}, err
	}
	name := replica.SnapshotName(f.node, index, xxhash.Sum64String(strings.Join(names, " ")), f.saves.Add(1))
	s, err := directory(f.store).Save(name, write, nil)
	return Snapshot(s), err
}

// Load verifies the checksum of an installed snapshot, and passes its content to restore.
func (f *SnapshotFiles) Load(in Installed, restore func(io.Reader) error) error {
	return directory(f.store).Load(snap.File(in.Snapshot), restore)
}

// RemoveOthers removes every snapshot but the named one. Call it after a restart, because a crash can leave files that no
// record names. The name is in the Core's first Installed. If the first Committed comes before an Installed, there is none,
// and the name is "".
func (f *SnapshotFiles) RemoveOthers(named string) error {
	names, err := f.store.Names()
	if err != nil {
		return err
	}
	return directory(f.store).RemoveOrphans(names, named)
}

// Close closes the open files, and discards a partly received snapshot.
func (f *SnapshotFiles) Close() { f.chunks.Close() }

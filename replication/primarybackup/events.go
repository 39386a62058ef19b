package primarybackup

import (
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
)

// Errors of this package. They come wrapped: test with errors.Is.
var (
	// ErrFenced comes with coterie.ErrUnknownOutcome if a newer epoch began while a write waited to be acknowledged.
	// The new primary may have the write or not. Ask the new primary.
	ErrFenced = errors.New("primarybackup: fenced: a newer epoch has begun")
	// ErrOldView is returned for a view whose epoch is not newer than the known one. Read the current view.
	ErrOldView = errors.New("primarybackup: view is not newer")
	// ErrTooLarge is returned for a command over Config.MaxCommandBytes. Nothing was done.
	ErrTooLarge = fmt.Errorf("primarybackup: command %w", coterie.ErrTooLarge)
	// ErrRefused is returned if the master rejects a change: it would lose acknowledged writes, or the view has changed.
	ErrRefused = errors.New("primarybackup: change of view refused")
	// ErrCorruptSnapshot is returned by Start, and stops a node, if a snapshot's file differs from its description in
	// the journal.
	ErrCorruptSnapshot = errors.New("primarybackup: corrupt snapshot")
	// ErrLogMissing is returned by Start when there are snapshots but the journal is empty: the disk of the journal is not
	// mounted, or only a part was restored. Bring back the journal. To begin with an empty node, remove the snapshots too.
	ErrLogMissing = errors.New("primarybackup: the log is missing")
)

// Events of a Core, in the order in which the application must take them. The data to which they point never changes.
type (
	// Committed holds entries to be applied, on a primary those that are acknowledged. They come in order and without
	// gaps; after an Installed from the index that follows it.
	Committed struct {
		Index   uint64 // the index of the first entry
		Entries []Entry
	}
	// ReadAt answers Core.Read: the state after Index, or later, is fit to answer it.
	ReadAt struct {
		ID    uint64
		Index uint64
	}
	// Rejected is the other response to Core.Propose and Core.Read. Err is a *coterie.NotLeaderError,
	// coterie.ErrOverloaded or ErrTooLarge if nothing was or will be done, else coterie.ErrUnknownOutcome.
	Rejected struct {
		ID  uint64
		Err error
	}
	// Installed says that the application must restore its state from a snapshot. The snapshot may be older than the
	// applied state, if that state was lost.
	Installed struct{ Snapshot Meta }
	// Superseded says that no durable record names a snapshot any more.
	Superseded struct{ Name string }
	// SnapshotDue asks for a snapshot of the state as it is, and for Core.Compact.
	SnapshotDue struct{}
	// ReadChunk asks for up to Limit bytes of a snapshot and for Core.ChunkRead.
	ReadChunk struct {
		ID     uint64
		Name   string
		Offset int64
		Limit  int
	}
	// WriteChunk asks to append Data, which stands at Offset, to a snapshot in progress, and for Core.ChunkWritten.
	// Offset 0 begins it again; the chunk that reaches Snapshot.Size ends it: its checksum is compared, and it is made
	// durable.
	WriteChunk struct {
		ID       uint64
		Snapshot Meta
		Offset   int64
		Data     []byte
	}
	// Wanted asks the master for a change. The application then calls Core.Adopt with the view in force, or
	// Core.Declined. It is repeated.
	Wanted struct{ Change Change }
	// ViewChanged reports a view that this node has taken up.
	ViewChanged struct{ View View }
	// Outdated says that the others know a newer state of this node's directory: its disk was wiped, or replaced by an
	// older copy. The node counts again when the primary has sent it the entries that it lacks; a restart does not end
	// this state. A primary has stepped down: another node of the group must take its place.
	Outdated struct{ Epoch uint64 }
	// Sealed answers Core.Seal.
	Sealed struct{ Position Position }
)

// Position is the end of the log of a node that has promised to obey no epoch before Epoch.
type Position struct {
	Node  coterie.NodeID
	Epoch uint64
	Term  Term   // the term of the last entry of its log
	Index uint64 // the index of that entry
}

// behind reports whether the other position has more.
func (p Position) behind(q Position) bool {
	if d := p.Term.Compare(q.Term); d != 0 {
		return d < 0
	}
	return p.Index < q.Index
}

package wal

import (
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
)

// ErrLocked is returned by Open and Inspect when the log is open already, in another process or in this one. Close it there first.
var ErrLocked = errors.New("wal: the log is open elsewhere")

// ErrPoisoned is returned by every Append and Keep after a failed write or sync, because the content of the disk is
// then unknown. Close the log and Open it again: Open reads the real content of the disk.
var ErrPoisoned = errors.New("wal: an earlier write or sync failed")

// OwnerError is returned by Open for the log of another node. A node that continued another node's log would break the
// promises in it. Give the node its own directory, or start it under the owner's id.
type OwnerError struct {
	Dir   string         // the directory
	Owner coterie.NodeID // whose log it holds
	Want  coterie.NodeID // Config.Owner
}

// Error names both nodes.
func (e *OwnerError) Error() string {
	return fmt.Sprintf("wal: the log in %s belongs to %q, not to %q", e.Dir, string(e.Owner), string(e.Want))
}

// CorruptionError is returned by Open, Replay and Verify for damage that no crash leaves: durable bytes have changed, or a
// segment is missing. Nothing is repaired and nothing dropped, because the damaged records may have been promised to others.
//
// If the file was only moved away, put it back. Otherwise treat the disk as lost: replace the node, or restore a backup of the
// whole store. Do not start one node of a group on an older copy of its directory, because it would break its later promises.
//
// Restore into an empty directory. A backup that is copied over a used directory can mix two logs, which gives this error too.
type CorruptionError struct {
	Segment string // path of the file
	Offset  int64  // the first byte that is not understood; all bytes before it are intact
	Reason  string // the kind of damage
}

// Error names the file, the place and the remedy.
func (e *CorruptionError) Error() string {
	return fmt.Sprintf("wal: %s is corrupt at offset %d: %s; unless the intact file can be put back, replace this node or restore a backup "+
		"into an empty directory",
		e.Segment, e.Offset, e.Reason)
}

// cutError is the error for a head that is shorter than its header states.
func cutError(head *segment, size int64) error {
	return &CorruptionError{head.path, size, fmt.Sprintf("the file was cut: it had %d bytes before it was used", head.size)}
}

// headerError is the error for a segment whose header is not intact.
func headerError(path string, err error) error {
	if _, ok := errors.AsType[*coterie.FormatError](err); ok {
		return fmt.Errorf("wal: %s: %w", path, err)
	}
	return &CorruptionError{Segment: path, Reason: err.Error()}
}

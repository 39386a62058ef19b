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

// CorruptionError is returned by Open and Replay for damage that no crash leaves: bytes that were once durable have
// changed. Nothing is repaired and nothing dropped, because the records behind the damage may have been promised to
// others. Restore the directory from a copy, or remove the node and add a new one.
type CorruptionError struct {
	Segment string // path of the file
	Offset  int64  // the first byte that is not understood; all bytes before it are intact
	Reason  string // the kind of damage
}

// Error names the file and the place.
func (e *CorruptionError) Error() string {
	return fmt.Sprintf("wal: %s is corrupt at offset %d: %s", e.Segment, e.Offset, e.Reason)
}

// headerError is the error for a segment whose header is not intact.
func headerError(path string, err error) error {
	if _, ok := errors.AsType[*coterie.FormatError](err); ok {
		return fmt.Errorf("wal: %s: %w", path, err)
	}
	return &CorruptionError{Segment: path, Reason: err.Error()}
}

package backup

import (
	"context"
	"errors"
	"io"

	"github.com/coterie-go/coterie/clock"
)

// Errors of sources and targets. They come wrapped: test with errors.Is.
var (
	// ErrNeedFull is returned by View.Write if the store does not know all changes after since. Take then writes a full backup.
	ErrNeedFull = errors.New("backup: the changes are no longer known")
	// ErrNotEmpty is returned by a Target that has data. Nothing was done. Restore into a new store.
	ErrNotEmpty = errors.New("backup: the target is not empty")
)

// Source is a store that can be copied while it runs.
type Source interface {
	// Freeze fixes the current state without copying it. The state has every write that was acknowledged before the
	// call, so Freeze may have to wait for a decision that is on its way. The View outlives ctx.
	Freeze(ctx context.Context) (View, error)
}

// TimedSource is a Source that takes part in transactions with other stores. Take reads all of them at one time.
// Before it chooses that time, it calls Freeze and closes the View, so that the time is above all acknowledged commits.
type TimedSource interface {
	Source
	// Now returns a time above all commits of the store so far.
	Now(ctx context.Context) (clock.Timestamp, error)
	// FreezeAt fixes the state of exactly the commits at or below t. It waits for their decisions.
	FreezeAt(ctx context.Context, t clock.Timestamp) (View, error)
}

// View is a frozen state. One goroutine at a time uses it.
//
// A View may also have the method Origin() uint64, which returns a random identity of the store's history. Take then
// continues only a chain of the same origin. Without it, call [Set.TakeFull] after you have replaced the store.
type View interface {
	// Write writes the changes after since, up to and including through. The bound since is exclusive: it is the
	// through of an earlier View, with nothing added. With 0, Write writes the whole state. A View that cannot write
	// changes returns a through of 0.
	Write(ctx context.Context, since uint64, w io.Writer) (through uint64, err error)
	// Close releases the state. Closing twice is harmless.
	Close() error
}

// Target is an empty store that takes a backup.
type Target interface {
	// Restore reads the output of one full Write, followed by the output of each later Write. The store's numbers
	// continue at least gap above the numbers of the backup. The through of the store's later Views must be one of these
	// numbers: it tells a Set which earlier gaps a backup contains.
	Restore(ctx context.Context, r io.Reader, gap uint64) error
}

// Checker is a Target that can reject a backup in advance. [Set.Restore] asks all targets before it changes the first.
type Checker interface {
	// CheckRestore gets the same bytes as Restore, and reads as many as it needs. It changes nothing.
	CheckRestore(ctx context.Context, r io.Reader) error
}

// Into names the target of each group that is restored.
type Into map[string]Target

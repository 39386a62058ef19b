package consensus

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/replication/backup"
)

// This file moves a state into a cluster and out of it, as a plain snapshot of the state machine.

// ErrImported is returned by [Driver.ImportState] when the cluster has already imported a snapshot with the same index. After an
// unknown outcome, it shows that the first attempt has succeeded. It wraps [backup.ErrNotEmpty], which alone is always a failure.
var ErrImported = fmt.Errorf("consensus: a snapshot with this index is imported already: %w", backup.ErrNotEmpty)

// ImportState is [Driver.Restore] for a plain snapshot, as Restore of the state machine reads it. Each later Entry.Index is above index.
// The rules and limits of Restore hold. A plain snapshot has no checksum and no kind, so check it first: if the state machine
// rejects it, all replicas stop. Then empty their directories, and begin again.
func (d *driver) ImportState(ctx context.Context, snapshot io.Reader, index uint64) error {
	base, err := dump.Skip(index, 1)
	if err != nil {
		return fmt.Errorf("consensus: import: %w", err)
	}
	err = d.Restore(ctx, dump.Wrap(dump.Header{Kind: dumpKind, Through: index}, clockFrame(0, 0), snapshot), 1)
	if !errors.Is(err, backup.ErrNotEmpty) {
		return err
	}
	return d.inspect(ctx, func(m *Machine) error {
		// Suppose that a rehearsal has left an older state. A caller that got ErrImported would go on without the later writes.
		if m.app.Base != base {
			return fmt.Errorf("%w; it may have other data, so import into a new cluster", err)
		}
		return ErrImported
	})
}

// ExportState writes a plain snapshot of the state machine, at the point of a linearizable read. It returns the index for
// [Driver.ImportState]. After an error, w may have a part of the snapshot. For a backup use [Driver.Freeze], which keeps the log's clock.
// In a Byzantine group it returns [errors.ErrUnsupported].
func (d *driver) ExportState(ctx context.Context, w io.Writer) (index uint64, err error) {
	if d.comparer != nil {
		return 0, fmt.Errorf("consensus: cannot export from a Byzantine group, whose snapshots include client state: %w", errors.ErrUnsupported)
	}
	f, err := d.freeze(ctx)
	if err != nil {
		return 0, err
	}
	defer f.release()
	buffer := bufio.NewWriterSize(contextWriter{ctx, w}, dump.FrameBytes)
	if err := cmp.Or(f.write(buffer), buffer.Flush()); err != nil {
		return 0, fmt.Errorf("consensus: export: %w", err)
	}
	return f.index, nil
}

// contextWriter fails once its context has ended.
type contextWriter struct {
	ctx context.Context
	w   io.Writer
}

func (c contextWriter) Write(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.w.Write(p)
}

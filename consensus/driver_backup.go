package consensus

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/backup"
)

// The first frame of a backup is: the log's clock | its lead over the wall clock. The other frames are the snapshot of
// the state machine. The kind of the state machine is the tag of the dump. It does not travel through the log.
const dumpKind = "consensus"

func clockFrame(now, lead int64) []byte { return wire.AppendVarint(wire.AppendVarint(nil, now), lead) }

const maxRestoreBytes = 64 << 30

// Freeze implements [backup.Source]. It calls Snapshot of the state machine at the point of a linearizable read.
// The function that Snapshot returns may run concurrently with another snapshot's write function. The View writes the whole
// state, once. The backup contains neither sessions nor members.
func (d *driver) Freeze(ctx context.Context) (backup.View, error) {
	f, err := d.freeze(ctx)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (d *driver) freeze(ctx context.Context) (*frozen, error) {
	f := &frozen{kind: dump.Tag(dumpKind, d.run.machine.app.Kind)}
	wall := replica.StampOf(d.cfg.Clock())
	var left atomic.Bool // by the caller or by the applying goroutine; after an error the later one releases the state
	err := d.inspect(ctx, func(m *machine) (err error) {
		f.index = m.entryIndex()
		// If the backup had an earlier time than its last entry, the log's clock could go back in the restored cluster.
		now := max(m.now, d.intake.readClock(wall))
		f.clock = clockFrame(now, now-wall)
		f.write, err = m.app.Freeze()
		f.release = m.app.Releaser()
		callerLeft := left.Swap(true)
		if callerLeft {
			f.release()
		}
		return err
	})
	if err != nil {
		applierLeft := left.Swap(true)
		if applierLeft {
			f.release()
		}
		return nil, err
	}
	return f, nil
}

// inspect runs f on the applying goroutine, in place of the query of a linearizable read.
func (d *driver) inspect(ctx context.Context, f func(*machine) error) error {
	_, err := d.read(ctx, nil, f)
	return err
}

// frozen is the backup.View of a Driver.
type frozen struct {
	kind    string
	index   uint64
	clock   []byte
	write   func(io.Writer) error
	release func()
}

func (f *frozen) Write(ctx context.Context, _ uint64, w io.Writer) (through uint64, err error) {
	write := f.write
	f.write = nil
	if write == nil {
		return 0, fmt.Errorf("consensus: a view is written only once: %w", coterie.ErrClosed)
	}
	return 0, dump.Write(w, dump.Header{Kind: f.kind, Through: f.index}, func(frames io.Writer) error {
		// A backup without its first frame, or with a part of the state, must not pass for complete. Its restore would lack writes.
		if _, err := frames.Write(f.clock); err != nil {
			return err
		}
		buffer := bufio.NewWriterSize(frames, dump.FrameBytes)
		return cmp.Or(write(buffer), buffer.Flush(), ctx.Err())
	})
}

func (f *frozen) Close() error {
	f.write = nil
	f.release()
	return nil
}

// CheckRestore implements [backup.Checker].
func (d *driver) CheckRestore(ctx context.Context, r io.Reader) error {
	r, err := d.untag(r)
	if err != nil {
		return err
	}
	if err := cmp.Or(dump.Check(r, dumpKind), d.inspect(ctx, (*machine).checkEmpty)); err != nil {
		return err
	}
	if leader := d.Status().Leader; leader != d.id {
		return d.explain(&coterie.NotLeaderError{Leader: leader})
	}
	return nil
}

// Restore implements [backup.Target]. Call it on the leader of a new cluster. The backup is replicated through the log, and the
// last entry replaces the state on all replicas. After a leader change, call Restore again on the new leader.
//
// From then on, each Entry.Index that the state machine sees is more than gap above the last index of the backup.
// Status and Metrics keep counting from 1. The log's clock keeps the lead over the wall clock that it had at the backup.
//
// Limits:
//   - The cluster is empty if it has applied no command and loaded no snapshot, or if its [Restorable] says so.
//     A snapshot from the middle of a restore does not count, unless it has only the first 512 KiB.
//   - A [Kinded] state machine rejects the backup of another kind.
//   - Each replica holds the backup in memory, at most 64 GiB. It releases the bytes as the state machine reads them.
//   - If Restore of the state machine fails, the replicas stop, as for any bad snapshot.
//   - Protocols that tolerate Byzantine nodes reject a restore, because one node could replace the state.
func (d *driver) Restore(ctx context.Context, r io.Reader, gap uint64) error {
	r, err := d.untag(r)
	if err != nil {
		return err
	}
	// The old cluster may have given out fencing tokens after the backup. Without the gap, the new cluster would give them again.
	if advance := d.run.machine.app.AdvanceSnapshot; advance != nil {
		if r, err = advanceBackup(r, gap, advance); err != nil {
			return fmt.Errorf("consensus: restore: %w", err)
		}
	}
	sent := 0
	return dump.Send(r, checksSecondChunk<<32|uint64(rand.Uint32()), gap, func(p dump.Chunk) error {
		// Only this node judges whether the state is empty. A command after the first chunk ends the upload on all nodes.
		// See checkEmpty, noteCommand and uploadProvesEmpty for the writes that would be lost.
		if sent < 2 || len(p.Data) == 0 {
			if err := d.inspect(ctx, (*machine).checkEmpty); err != nil {
				return err
			}
		}
		_, err := d.propose(ctx, &envelope{kind: kindRestore, body: p.Append(nil)})
		if err == nil {
			sent++
		}
		return err
	})
}

// advanceBackup passes the snapshot in a backup through an [Advancer].
func advanceBackup(r io.Reader, gap uint64, advance func([]byte, uint64) ([]byte, error)) (io.Reader, error) {
	var clock, snapshot []byte
	h, err := dump.Read(r, dumpKind, func(_ dump.Header, frame *wire.Reader) {
		if clock == nil {
			clock = bytes.Clone(frame.Rest())
		}
		snapshot = append(snapshot, frame.Rest()...)
	})
	// The frames get new checksums below. Without this error, a damaged backup would pass for intact on all replicas.
	if err != nil {
		return nil, err
	}
	// Without the advanced snapshot, the replicas would get no state, or would give out old fencing tokens again.
	if snapshot, err = advance(snapshot, max(gap, 1)); err != nil {
		return nil, err
	}
	advanced := new(bytes.Buffer)
	return advanced, dump.Write(advanced, h, func(frames io.Writer) error {
		_, _ = frames.Write(clock) // a Buffer has no errors
		_, err := frames.Write(snapshot)
		return err
	})
}

// untag checks the kind of the state machine in a backup, and returns the backup as the replicas read it.
// The replicas do not see the kind, so each error must end the restore. They could otherwise load the state of another application.
func (d *driver) untag(r io.Reader) (io.Reader, error) {
	kind, plain, err := dump.Untag(r)
	if err != nil {
		return nil, fmt.Errorf("consensus: restore: %w", err)
	}
	// The state machine would misread the snapshot of another kind; see replica.Methods.CheckKind.
	if err := d.run.machine.app.CheckKind(kind); err != nil {
		return nil, fmt.Errorf("consensus: %w: %w", backup.ErrForeign, err)
	}
	return plain, nil
}

// checkEmpty guards a restore, which replaces the whole state. In a cluster that is in use, it would drop acknowledged writes.
func (m *machine) checkEmpty() error {
	empty := !m.used
	if r := m.app.Restorable; r != nil {
		empty = r.Empty()
	}
	if !empty {
		return fmt.Errorf("consensus: the state machine is in use at entry %d: %w", m.app.Index, backup.ErrNotEmpty)
	}
	return nil
}

// uploadProvesEmpty reports whether a snapshot was taken in the middle of a restore, and so has an empty state.
//
// The first chunk proves nothing: a write may have come between the check and that chunk, and the next restore would drop the write.
// Restore checks again before the second chunk. A stored upload without checksSecondChunk had no such check, and proves nothing either.
func (m *machine) uploadProvesEmpty() bool {
	checked := m.upload.ID()>>32 == checksSecondChunk && m.upload.PastFirstChunk()
	return checked && m.app.Restorable == nil && m.app.Base == 0
}

// checksSecondChunk is the upper half of the id of an upload. It marks the uploads whose Restore makes that second check.
const checksSecondChunk = 0x63686b32

// noteCommand follows each command of the application. It ends an upload if the state is no longer empty.
//
// Suppose that a write is acknowledged between two chunks of a restore. The last chunk would replace the state, and lose that write.
func (m *machine) noteCommand() {
	m.used = true
	if m.upload.Idle() {
		return
	}
	// During a replay the database is ahead. Its current result could end an upload that the other replicas have completed.
	inUse := m.app.Recall(0, func() []byte { return wire.AppendBool(nil, m.checkEmpty() != nil) })
	if bytes.Equal(inUse, wire.AppendBool(nil, true)) {
		m.upload = dump.Upload{}
	}
}

// applyChunk applies an entry of a restore. A rejection leaves the state machine unchanged.
func (m *machine) applyChunk(body []byte) (rejection, final error) {
	r := wire.NewReader(body)
	p := dump.ReadChunk(&r)
	if r.Err() != nil {
		return r.Err(), nil
	}
	var again io.Reader // a first pass checks the backup, so that the second can release each chunk
	if len(p.Data) == 0 {
		again = m.upload.Content()
	}
	whole, err := m.upload.Add(p, maxRestoreBytes)
	// The backup is incomplete, or a write has ended the upload; see noteCommand.
	if whole == nil {
		return err, nil
	}
	var then, lead int64
	first := true
	h, err := dump.Read(whole, dumpKind, func(_ dump.Header, frame *wire.Reader) {
		if first {
			then = frame.Varint()
			lead = frame.Varint()
			first = false
		} else {
			frame.Rest()
		}
	})
	// The base must exceed the indexes of the backup and must not go back. Otherwise two lock holders could get one fencing token.
	base, overflow := dump.Skip(max(h.Through, m.app.Base), p.Gap)
	// A damaged backup must be rejected here. In Replace it would fail halfway, and would leave all replicas with a partial state.
	if err = cmp.Or(err, overflow); err != nil {
		return fmt.Errorf("consensus: restore: %w", err), nil
	}
	m.used = true
	m.app.Base = base
	// The restored state has times up to then. With an earlier clock, Entry.Time would go back, and leases would outlast their terms.
	m.now = max(m.now, then, m.now+lead)
	// The database has this restore already, and perhaps later entries. A second restore would drop them, and the replay would skip them.
	if m.app.Skips() {
		return nil, nil
	}
	// The state may be partial. If this replica went on, it would differ from the replicas whose Restore has succeeded.
	if err := m.app.Replace(dump.Data(again)); err != nil {
		return nil, fmt.Errorf("consensus: the state machine cannot restore the backup: %w", err)
	}
	// Without the gap in its counters, the state machine would give out fencing tokens of the old cluster again.
	if r := m.app.Restorable; r != nil {
		r.Restored(m.Now(), max(p.Gap, 1))
	}
	return nil, nil
}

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
	return d.inspect(ctx, func(m *machine) error {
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

// contextWriter fails once its context is done.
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

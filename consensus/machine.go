package consensus

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	defaultSnapshotBytes = 64 << 20
	entryOverhead        = 64
)

// machine wraps the application's state machine with the session table and the log's clock. It is deterministic, and uses no
// goroutine, wall clock or lock. [Driver] and [Inline] both run a machine. It is not safe for concurrent use.
type machine struct {
	app      *replica.Machine // its Epoch comes from the newest kindEpoch; its Base is 0 before a restore or recovery
	sessions *sessions
	now      int64 // the log's clock: the largest stamp so far
	outcomes []Outcome
	addsBase bool              // see countAsApplication
	compare  *replica.Applier  // nil if the replica takes no part in comparisons
	onResult func(Tag, []byte) // see showResults; may be nil

	upload dump.Upload // the received part of a restore in progress
	used   bool        // a command or a snapshot has reached the application; replicas may differ in it
}

// Outcome is the result of a proposal of this node.
type Outcome struct {
	ID     uint64 // the id given to Propose
	Index  uint64 // the entry's log index; for OpenSession, the session id
	Result []byte
	Err    error
}

// newMachine makes a machine that has applied nothing. It uses only StateMachine, SnapshotBytes and SnapshotEntries.
func newMachine(cfg Config) *machine {
	spacing := compaction.Spacing{Bytes: cmp.Or(cfg.SnapshotBytes, defaultSnapshotBytes), Entries: cfg.SnapshotEntries}
	return &machine{app: replica.NewMachine("consensus", cfg.StateMachine, spacing), sessions: newSessions()}
}

// compareBy makes the replica take part in comparisons of the states and of the results.
func (m *machine) compareBy(run *replica.Applier) { m.compare = run }

// showResults passes the result of each command of a session to a function.
func (m *machine) showResults(to func(Tag, []byte)) { m.onResult = to }

// countAsApplication makes each Outcome.Index an Entry.Index, except for the id of a session.
func (m *machine) countAsApplication() { m.addsBase = true }

// entryIndex is Index as the application counts it.
func (m *machine) entryIndex() uint64 { return m.app.Base + m.app.Index }

// Index returns the index of the last applied entry.
func (m *machine) Index() uint64 { return m.app.Index }

// Now returns the log's clock: the latest timestamp of any applied entry. It never goes back.
func (m *machine) Now() time.Time { return logTime(m.now) }

// Apply applies committed entries and returns the outcomes of this node's proposals, valid until the next call. An error is
// fatal: the log has a gap, or a newer version of this library or of the state machine wrote it. A state machine reports a
// newer version by panicking with a [*coterie.FormatError].
func (m *machine) Apply(c Committed) (outcomes []Outcome, err error) {
	m.outcomes = m.outcomes[:0]
	err = m.app.Advance(c.Index, len(c.Entries), func(i int) (size int, final error) {
		e := &c.Entries[i]
		index := c.Index + uint64(i)
		var o Outcome
		// An entry of the protocol has no envelope. If its bytes happened to decode as one, the application would apply a false command.
		if !e.Internal {
			o, final = m.applyCommand(index, e.Command)
		}
		if e.ID != 0 {
			if m.addsBase {
				index += m.app.Base
			}
			o.ID = e.ID
			o.Index = cmp.Or(o.Index, index)
			m.outcomes = append(m.outcomes, o)
		}
		return len(e.Command) + entryOverhead, final
	})
	// The batch may not be stored, so no proposer must get a result from it; see Batcher.
	if err != nil {
		return nil, err
	}
	return m.outcomes, nil
}

// applyCommand applies one envelope. The effect of each kind must never change, or replicas of different versions would diverge.
func (m *machine) applyCommand(index uint64, command []byte) (o Outcome, final error) {
	e, err := decode(command)
	if err != nil {
		// Upgraded replicas apply a command of a newer format. If this replica skipped it, their states would differ.
		if newer := (*coterie.FormatError)(nil); errors.As(err, &newer) {
			return o, fmt.Errorf("consensus: entry %d: %w", index, err)
		}
		// Every replica finds the same fault and skips the command. Only a proposer without this driver, or a Byzantine
		// node, sends such a command.
		o.Err = fmt.Errorf("consensus: entry %d: %w", index, err)
		return o, nil
	}
	// A new leader's clock may be behind. With its stamp, Entry.Time would go back, and a lease that has ended would seem valid again.
	m.now = max(m.now, e.stamp)
	m.sessions.expire(m.now)
	switch e.kind {
	case kindTick:
		o.Result = m.app.Apply(m.now, e.body)
	case kindPlain:
		o.Result = m.app.Apply(m.now, e.body)
		m.noteCommand()
	case kindSession:
		// Only the driver's own entries may bypass the sessions. A caller's command would be acknowledged without being applied.
		if e.skipped() && m.compare != nil {
			if m.compare.Compare(e.body) {
				break
			}
			// A claim goes on as a command of an expired session, because it must have the same effect as in release 7.
			final = m.compare.TakeClaim(e.body)
		}
		if e.skipped() {
			m.app.Hurry() // a Byzantine group fills its log with such entries when it needs a snapshot
		}
		o.Result, o.Err = m.sessions.apply(e.tag, m.now, m.app, e.body)
		if m.onResult != nil {
			m.onResult(e.tag, o.Result)
		}
		m.noteCommand()
	case kindOpen:
		entry := m.app.Entry(m.now, nil)
		// An index alone can repeat after a restore, so two clients could share a session; see preamble.needsEpoch.
		o.Index = m.sessions.open(cmp.Or(entry.Unique, entry.Index), e.limits, m.now)
	case kindLimits:
		m.sessions.fix(e.limits)
	case kindEnd:
		m.sessions.end(e.tag.Session)
	case kindEpoch:
		m.app.Epoch = e.epoch
	case kindGap:
		m.upload = dump.Upload{}
		final = m.app.LeaveGap(m.Now(), e.gap)
	case kindRestore:
		o.Err, final = m.applyChunk(e.body)
	}
	return o, final
}

// ReadAt queues a read until its index is applied.
func (m *machine) ReadAt(r ReadAt) { m.app.Await(r.ID, r.Index) }

// Query passes a query to the application's state machine.
func (m *machine) Query(query []byte) ([]byte, error) { return m.app.Query(query) }

// capture freezes the state. The returned function writes it once, while the machine may apply further entries.
//
// It passes on each error. A partial snapshot that passed for whole would replace the log, and would lose its writes.
func (m *machine) capture() (write func(io.Writer) error, err error) {
	header := m.framedHeader()
	state, err := m.app.Capture(nil)
	if err != nil {
		return nil, err
	}
	return func(w io.Writer) error {
		if _, err := io.Copy(w, header); err != nil {
			return err
		}
		return state(w)
	}, nil
}

// A snapshot is: format byte | length of the header (uvarint) | header | state of the application. The header is: index |
// the log's clock | sessions and, in format 2, epoch. Without an epoch a snapshot has format 1.
// Format 3 adds: base | upload. Only a cluster that has begun a restore, or has recovered, writes it. Format 4 adds a byte that says that the
// limits of the sessions are fixed. Only a Byzantine group writes it. A new format must raise replica.SnapshotFormat.

// format returns the oldest format that can hold the state.
//
// With a newer format, the snapshot would differ from the snapshot of release 7. The replicas of a Byzantine group compare their snapshots.
// With an older format, the restored replica would lack the fixed limits, the base, the upload or the epoch. It would then diverge.
func (m *machine) format() byte {
	switch {
	case m.sessions.fixed:
		return 4
	case m.app.Base != 0 || !m.upload.Idle():
		return 3
	case m.app.Epoch != 0:
		return 2
	}
	return 1
}

// framedHeader returns all that precedes the state of the application.
func (m *machine) framedHeader() io.Reader {
	header, size := m.header()
	return io.MultiReader(bytes.NewReader(wire.AppendUvarint([]byte{m.format()}, uint64(size))), header)
}

// header is a reader, because an upload is too large for a copy.
func (m *machine) header() (header io.Reader, size int) {
	b := wire.AppendUvarint(nil, m.app.Index)
	b = wire.AppendUvarint(b, uint64(m.now))
	b = m.sessions.append(b)
	// The fields must match the format; see format for the failure with more or fewer fields.
	if m.format() >= 2 {
		b = wire.AppendUint64(b, m.app.Epoch)
	}
	if m.format() < 3 {
		return bytes.NewReader(b), len(b)
	}
	b = wire.AppendUvarint(b, m.app.Base)
	upload, size := m.upload.Encoding()
	var end []byte
	if m.format() >= 4 {
		end = wire.AppendBool(nil, true)
	}
	return io.MultiReader(bytes.NewReader(b), upload, bytes.NewReader(end)), len(b) + size + len(end)
}

// Restore replaces the state by the state in a snapshot, which covers the log through index. If the header is wrong,
// nothing has changed. After an error of the application the machine must not be used any more.
func (m *machine) Restore(index uint64, r io.Reader) error {
	header, rest, err := readHeader(r)
	// A misread header would make this replica differ from its peers; see readHeader.
	if err != nil {
		return err
	}
	in := wire.NewStream(nil, header)
	at := in.Uvarint()
	now := int64(in.Uvarint())
	table := readSessions(&in)
	var epoch, base uint64
	var upload dump.Upload
	// Older formats end earlier. A field that is present must be read, or this replica would diverge; see format.
	if in.More() {
		epoch = in.Uint64()
	}
	if in.More() {
		base = in.Uvarint()
		upload = dump.ReadUpload(&in)
	}
	table.readFixed(&in)
	// With the state of another index, the replica would skip entries, or apply them twice.
	if now < 0 || at != index {
		in.Fail("state through %d where %d was expected", at, index)
	}
	// A truncated header could pass for an older format. The replica would lose its epoch or some sessions, and would diverge.
	if err = in.Done(); err == nil && header.N > 0 {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return fmt.Errorf("consensus: snapshot header: %w", err)
	}
	// The state may be partial. If the replica went on, it would differ from the others.
	if err := m.app.Restore(index, rest); err != nil {
		return err
	}
	m.app.Epoch = epoch
	m.app.Base = base
	m.now = now
	m.sessions = table
	m.upload = upload
	m.used = !m.uploadProvesEmpty()
	return nil
}

// ErrCorruptSnapshot is returned by Start, and stops a running replica, when the file of a snapshot does not match the
// journal. Remove the node's data and let it join again as a new one, or repair the disk.
var ErrCorruptSnapshot = errors.New("consensus: corrupt snapshot")

// ErrLogMissing is returned by Start when there are snapshots but the journal is empty: the disk of the log is not mounted, or
// only a part was restored. A node without peers also returns it before its first snapshot, if it has ever applied an entry.
// Bring back the log. To begin with an empty node, empty the directory of the snapshots too.
//
// To restart a node of raft or paxos with a new host.MemoryJournal, give it new host.MemorySnapshots too, and no Dir.
//
// Before its first snapshot, a node with peers starts without its log and gets its state from them. It bootstraps no cluster.
var ErrLogMissing = errors.New("consensus: the log is missing")

// directory is where a driver keeps its snapshots.
func directory(store coterie.Snapshots) snap.Directory {
	return snap.Directory{Files: store, Package: "consensus", Corrupt: ErrCorruptSnapshot}
}

// readHeader finds the header of a snapshot. After the header, rest reads the application's state.
// It rejects a damaged beginning. A misplaced header would restore wrong sessions and a wrong state.
func readHeader(r io.Reader) (header *io.LimitedReader, rest io.Reader, err error) {
	buffered := bufio.NewReaderSize(r, 64<<10)
	format, err := buffered.ReadByte()
	if err != nil {
		return nil, nil, fmt.Errorf("consensus: snapshot header: %w", err)
	}
	// A newer format may hold state that this version would drop or misread. The replica would then differ from its peers.
	if err := replica.CheckSnapshotFormat(format); err != nil {
		return nil, nil, err
	}
	if format == 0 {
		return nil, nil, errors.New("consensus: snapshot header: format 0")
	}
	length, err := binary.ReadUvarint(buffered)
	if err != nil {
		return nil, nil, fmt.Errorf("consensus: snapshot header: %w", err)
	}
	return &io.LimitedReader{R: buffered, N: int64(min(length, math.MaxInt64))}, buffered, nil
}

package replica

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
)

// Machine is an application and its position in the log. It is deterministic, and not safe for concurrent use.
type Machine struct {
	Methods
	Spacing compaction.Spacing
	Index   uint64 // the index of the last applied entry
	Base    uint64 // added to the indexes that the application sees
	Epoch   uint64 // added to an index to give Entry.Unique; while it is 0, entries have no Unique

	protocol string // begins the errors
	app      coterie.StateMachine
	reads    []read    // their index is not applied yet
	last     time.Time // the time of the last entry that the application has got

	growth      compaction.Growth // its State is the size of the last snapshot
	limits      limitSource
	checkpoints checkpoints
	batches     batches
	results     *results  // nil unless the application has a ValidateVersion
	audit       *audit    // nil unless the replica compares its results with the leader's
	watchdog    *watchdog // nil unless an Applier runs the Machine on goroutines
	beforeFirst func()    // precedes the first entry of this run; may be nil
}

type read struct{ id, index uint64 }

// NewMachine returns a Machine that has applied nothing.
func NewMachine(protocol string, app coterie.StateMachine, spacing compaction.Spacing) *Machine {
	return &Machine{Methods: Find(app), Spacing: spacing, protocol: protocol, app: app}
}

// Advance passes n committed entries, from the index first on. The function step decodes entry i, calls Apply unless
// the entry is internal or a duplicate, and returns its size in bytes.
//
// An error is final: the log has a gap, step or the batch has failed, or the command has a newer format. An application
// reports a newer format by a panic with a *coterie.FormatError. Index then names the entry before.
func (m *Machine) Advance(first uint64, n int, step func(i int) (size int, err error)) (err error) {
	// A replica that skipped or repeated an entry would differ from the others, and would not notice.
	if n > 0 && first != m.Index+1 {
		return fmt.Errorf("%s: entry %d committed after %d", m.protocol, first, m.Index)
	}
	// Without Resume the Machine does not know the position of the database, and would apply its entries twice; see Skips.
	if m.Durable != nil && m.batches.database == 0 {
		return fmt.Errorf("%s: a durable state machine needs a Driver or an Inline: %w", m.protocol, errors.ErrUnsupported)
	}
	defer func() {
		m.watchdog.leave()
		if r := recover(); r != nil {
			newer, ok := r.(*coterie.FormatError)
			// A panic may leave a command half applied. If the replica went on, it would differ from the others.
			if !ok {
				panic(r)
			}
			err = fmt.Errorf("%s: state machine at entry %d: %w; upgrade this node", m.protocol, m.Index+1, newer)
		}
	}()
	if first := m.beforeFirst; first != nil && n > 0 {
		m.beforeFirst = nil
		first()
	}
	for i := range n {
		m.watchdog.enter(m.Index + 1)
		size, err := step(i)
		// Index must not pass a failed entry. This replica would lack a command that the others have applied.
		if err != nil {
			return err
		}
		if err := m.endEntry(); err != nil {
			return err
		}
		m.Index++
		m.growth.Add(size)
		m.checkpoints.addEntry(size)
		if err := m.results.reach(m.Index); err != nil {
			return fmt.Errorf("%s: %w", m.protocol, err)
		}
	}
	return m.endBatch()
}

// Entry returns the entry at which Advance stands. The stamp is the log's clock in Unix nanoseconds.
func (m *Machine) Entry(stamp int64, command []byte) coterie.Entry {
	e := coterie.Entry{Index: m.Base + m.Index + 1, Time: time.Unix(0, stamp).UTC(), Command: command}
	// Without an epoch, Unique would be only the index, which repeats after a restore. It stays 0 then.
	if m.Epoch != 0 {
		e.Unique = m.Epoch + m.Index + 1
	}
	return e
}

// Apply gives the application the entry at which Advance stands.
func (m *Machine) Apply(stamp int64, command []byte) (result []byte) {
	return m.apply(m.Entry(stamp, command))
}

// ApplyUnordered is Apply for a protocol without a log. Its entries have no index and no time, and bring their Unique along.
func (m *Machine) ApplyUnordered(unique uint64, command []byte) (result []byte) {
	return m.apply(coterie.Entry{Command: command, Unique: unique})
}

func (m *Machine) apply(e coterie.Entry) (result []byte) {
	m.last = e.Time
	// The log shares the command, and the application may share the result. An append must not write behind either.
	e.Command = slices.Clip(e.Command)
	// The database may have this entry already, and would apply it twice; see Skips.
	if m.Durable != nil {
		result = m.applyDurably(e)
	} else {
		result = m.app.Apply(e)
	}
	if m.results != nil || m.audit != nil {
		o := m.outcomeOf(result)
		m.results.add(o, m.Epoch, e.Time)
		o.unchecked = m.results.replaysUnchecked()
		m.audit.add(e.Command, o)
	}
	// See limitSource.needsSnapshot for the write that a restart would otherwise lose.
	if m.awaitsLimits() && len(e.Command) > 0 {
		m.limits.applied(m.Settle() == nil)
	}
	return slices.Clip(result)
}

// awaitsLimits reports whether the Machine looks for the entry with its limits. A Byzantine replica does not, because it
// takes snapshots only at the checkpoints of its group.
// After a wrong false, no snapshot would follow the limits, and a restart could lose a write; see limitSource.needsSnapshot.
func (m *Machine) awaitsLimits() bool {
	return !m.limits.logged && m.Settle != nil && !m.Byzantine && m.current()
}

// Query asks the application.
func (m *Machine) Query(query []byte) ([]byte, error) {
	// The database may be half restored, or may come from another history. A reader would get values that the cluster does not have.
	if !m.current() { // a read waits for all committed entries, so the log lacks some that the application has
		return nil, fmt.Errorf("%s: the state machine is at entry %d, and the log at %d; %s", m.protocol, m.batches.ended, m.Index, mismatchRemedy)
	}
	result, err := m.app.Query(query)
	return slices.Clip(result), err // see apply
}

// Await notes a read that needs the state at an index.
func (m *Machine) Await(id, index uint64) { m.reads = append(m.reads, read{id, index}) }

// Readable calls f with the id of each read whose index is applied, and forgets the read.
func (m *Machine) Readable(f func(id uint64)) {
	m.reads = slices.DeleteFunc(m.reads, func(r read) bool {
		// Suppose that the leader has acknowledged entry 7, and this replica has applied only entry 6. A response now would miss that write.
		if r.index > m.Index {
			return false
		}
		f(r.id)
		return true
	})
}

// minTick is the least time between two proposals that a leader makes by itself.
const minTick = 10 * time.Millisecond

// TickAt returns the time of the log's clock at which a leader should propose a tick. Zero is never. The last tick was
// at the time ticked.
func (m *Machine) TickAt(ticked time.Time) time.Time {
	if m.Deadline == nil {
		return time.Time{}
	}
	at := m.Deadline()
	if least := ticked.Add(minTick); !at.IsZero() && at.Before(least) {
		return least
	}
	return at
}

// SnapshotDue reports whether enough was applied since the last snapshot.
func (m *Machine) SnapshotDue() bool {
	s := m.Spacing
	if m.limits.needsSnapshot() {
		return s.Entries > 0 || s.Bytes > 0
	}
	return m.growth.Due(s)
}

// replaying reports whether the state is not yet fit for a snapshot.
//
// Suppose that a durable application is at entry 9, and the replay at entry 5. A snapshot would have the index 5 and the state of 9.
// A peer that installed it would apply the entries 6 to 9 twice.
func (m *Machine) replaying() bool { return !m.current() || m.results.proving() }

// Freeze freezes the state of the application, and returns the function that writes it.
func (m *Machine) Freeze() (write func(io.Writer) error, err error) {
	// The snapshot would lack the writes of an open or failed batch, although its index covers them.
	if err := m.endBatch(); err != nil {
		return nil, err
	}
	if m.replaying() {
		return nil, fmt.Errorf("%w: the node replays its log", coterie.ErrOverloaded)
	}
	write, err = SnapshotOf(m.app)
	if err == nil && m.EndBatch != nil {
		write = m.batches.freeze(write)
	}
	return write, err
}

// SnapshotOf calls the Snapshot method of a user's state machine. A nil function becomes an error, because its call would crash the process.
func SnapshotOf(app snapshotter) (write func(io.Writer) error, err error) {
	write, err = app.Snapshot()
	if write == nil && err == nil {
		return nil, errors.New("StateMachine.Snapshot returned a nil function and no error; implement it, or the log grows forever")
	}
	return write, err
}

// Capture is Freeze for a snapshot of the log. The function writes the protocol's header first.
// It passes on each error. A partial snapshot that passed for whole would replace the log, and would lose its writes.
func (m *Machine) Capture(header []byte) (write func(io.Writer) error, err error) {
	state, err := m.Freeze()
	if err != nil {
		return nil, fmt.Errorf("%s: snapshot of the state machine at %d: %w", m.protocol, m.Index, err)
	}
	m.captured()
	return func(w io.Writer) error {
		if _, err := w.Write(header); err != nil {
			return err
		}
		return state(w)
	}, nil
}

// captured begins the count for the next snapshot.
func (m *Machine) captured() {
	m.growth = compaction.Growth{State: m.growth.State}
	m.checkpoints.captured()
	m.limits.captured()
	m.results.captured(m.Index)
}

// Written notes the size of the newest snapshot.
func (m *Machine) Written(size int64) { m.growth.State = size }

// Replace replaces the state of the application at the entry at which Advance stands. Do not call it for an entry that is
// skipped. After an error the Machine must not be used.
func (m *Machine) Replace(r io.Reader) error {
	m.watchdog.leave() // a large state takes long to restore, which is no hang
	return m.replace(m.Index+1, r)
}

// Restore is Replace for a snapshot of the log through an index. The reader stands behind the protocol's header. A durable
// application keeps its state if that state is as new as the snapshot.
func (m *Machine) Restore(index uint64, r io.Reader) error {
	// A database that is behind would lack the compacted entries; see holds.
	// A database that is ahead would lose entries that its receipts still cover.
	if !m.holds(index) {
		// The state may be partial. If Index moved on, the replica would serve that state, and would differ from the others.
		if err := m.replace(index, r); err != nil {
			return fmt.Errorf("%s: state machine restored at %d: %w", m.protocol, index, err)
		}
	}
	m.Index = index
	m.audit.restored()
	m.growth = compaction.Growth{State: m.growth.State}
	m.checkpoints = checkpoints{last: index}
	// Wrongly set, logged would prevent the snapshot of limitSource.needsSnapshot. A database that is ahead says nothing on this index.
	m.limits = limitSource{logged: m.Settle != nil && m.current() && m.Settle() == nil}
	return cmp.Or(m.results.restored(index), m.endBatch())
}

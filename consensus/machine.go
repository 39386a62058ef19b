package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/wire"
)

// MachineConfig holds the state machine and the limits of a Machine.
type MachineConfig struct {
	StateMachine coterie.StateMachine // required
	// SnapshotBytes is the number of log bytes that are applied between two snapshots. Each entry counts 64 bytes more
	// than its command. The value rises to the size of the last snapshot, so that snapshots cost no more writes than
	// the log does. Default 64 MiB; negative is never.
	SnapshotBytes int64
	// SnapshotEntries, if positive, makes a snapshot due after so many entries too.
	SnapshotEntries int

	bug bug
}

// bug is a fault that a test plants, to see that the simulation finds it.
type bug int

const (
	bugSnapshotWithoutSessions bug = iota + 1
)

const (
	defaultSnapshotBytes = 64 << 20
	entryOverhead        = 64
)

// Machine is the state machine that is replicated: the application's with the table of sessions and the log's clock
// around it. It is deterministic: no goroutine, clock or lock. The driver and the simulator run the same one.
//
// A Machine is not safe for concurrent use.
type Machine struct {
	cfg      MachineConfig
	deadline interface{ Deadline() time.Time } // nil if the application has none
	settler  Settler                           // nil if the application is none
	sessions *sessions
	index    uint64 // the last one applied
	now      int64  // the log's clock: the largest stamp so far
	epoch    uint64 // of the newest kindEpoch; 0 before the first
	outcomes []Outcome
	waiting  []ReadAt // reads whose index is not applied yet

	base   uint64      // added to the indexes that the application sees; 0 unless a backup was restored
	upload dump.Upload // of a restore in progress
	used   bool        // a command or a snapshot has reached the application; replicas may differ in it

	sinceBytes   int64 // applied since the last snapshot
	sinceEntries int
	size         int64 // of the last snapshot
}

// Outcome is the result of a proposal of this node.
type Outcome struct {
	ID     uint64 // the id given to Propose
	Index  uint64 // where it stands in the log; of an opened session its id
	Result []byte
	Err    error
}

// NewMachine makes a Machine that has applied nothing.
func NewMachine(cfg MachineConfig) *Machine {
	if cfg.SnapshotBytes == 0 {
		cfg.SnapshotBytes = defaultSnapshotBytes
	}
	m := &Machine{cfg: cfg, sessions: newSessions()}
	m.deadline, _ = cfg.StateMachine.(interface{ Deadline() time.Time })
	m.settler, _ = cfg.StateMachine.(Settler)
	return m
}

// Index is the index of the last entry applied.
func (m *Machine) Index() uint64 { return m.index }

// Now is the log's clock, which never goes back: the largest wall time that a leader stamped an entry with.
func (m *Machine) Now() time.Time { return logTime(m.now) }

// Sessions is how many sessions are open.
func (m *Machine) Sessions() int { return m.sessions.order.Len() }

// Apply applies decided entries and returns the outcomes of those that this node proposed, valid until the next call.
// An error is final: the log has a gap, or a newer version of this library or of the state machine has written it. A state
// machine says that by a panic with a *coterie.FormatError.
func (m *Machine) Apply(c Committed) (outcomes []Outcome, err error) {
	defer func() {
		if r := recover(); r != nil {
			newer, ok := r.(*coterie.FormatError)
			if !ok {
				panic(r)
			}
			outcomes, err = nil, fmt.Errorf("consensus: state machine at entry %d: %w; upgrade this node", m.index+1, newer)
		}
	}()
	m.outcomes = m.outcomes[:0]
	for i := range c.Entries {
		if index := c.Index + uint64(i); index != m.index+1 {
			return nil, fmt.Errorf("consensus: entry %d committed after %d", index, m.index)
		}
		e := &c.Entries[i]
		var o Outcome
		if !e.Internal {
			var final error
			if o, final = m.applyCommand(m.index+1, e.Command); final != nil {
				return nil, final
			}
		}
		m.index++
		m.sinceEntries++
		m.sinceBytes += int64(len(e.Command)) + entryOverhead
		if e.ID != 0 {
			o.ID = e.ID
			if o.Index == 0 {
				o.Index = m.index
			}
			m.outcomes = append(m.outcomes, o)
		}
	}
	return m.outcomes, nil
}

func (m *Machine) applyCommand(index uint64, command []byte) (o Outcome, final error) {
	e, err := decode(command)
	if err != nil {
		if newer := (*coterie.FormatError)(nil); errors.As(err, &newer) {
			return o, fmt.Errorf("consensus: entry %d: %w", index, err)
		}
		// Every replica finds the same fault and skips the command. Only a proposer without this driver, or a Byzantine
		// node, sends such a command.
		o.Err = fmt.Errorf("consensus: entry %d: %w", index, err)
		return o, nil
	}
	m.now = max(m.now, e.stamp)
	m.sessions.expire(m.now)
	entry := coterie.Entry{Index: m.base + index, Time: logTime(m.now), Command: e.body}
	if m.epoch != 0 {
		entry.Unique = m.epoch + index
	}
	switch e.kind {
	case kindTick:
		o.Result = m.cfg.StateMachine.Apply(entry)
	case kindPlain:
		o.Result = m.cfg.StateMachine.Apply(entry)
		m.noteCommand()
	case kindOf:
		o.Result, o.Err = m.sessions.apply(e.tag, m.now, m.cfg.StateMachine, entry)
		m.noteCommand()
	case kindOpen:
		o.Index = m.sessions.open(cmp.Or(entry.Unique, entry.Index), e.limits, m.now)
	case kindEnd:
		m.sessions.end(e.tag.Session)
	case kindEpoch:
		m.epoch = e.epoch
	case kindRestore:
		o.Err, final = m.applyPiece(e.body)
	}
	return o, final
}

// ReadAt takes the answer to a read.
func (m *Machine) ReadAt(r ReadAt) { m.waiting = append(m.waiting, r) }

// Readable calls f with the id of each read that the state is now fit to answer.
func (m *Machine) Readable(f func(id uint64)) {
	m.waiting = slices.DeleteFunc(m.waiting, func(r ReadAt) bool {
		if r.Index > m.index {
			return false
		}
		f(r.ID)
		return true
	})
}

// Query asks the application.
func (m *Machine) Query(query []byte) ([]byte, error) { return m.cfg.StateMachine.Query(query) }

// minTick is the least time between two ticks whose deadline does not move on.
const minTick = 10 * time.Millisecond

// TickAt is the time of the log's clock at which a leader should propose a tick, an empty entry that brings that clock to the
// application's deadline. Zero is never. ticked is the time of the last tick.
func (m *Machine) TickAt(ticked time.Time) time.Time {
	if m.deadline == nil {
		return time.Time{}
	}
	at := m.deadline.Deadline()
	if at.IsZero() {
		return time.Time{}
	}
	if least := ticked.Add(minTick); at.Before(least) {
		return least
	}
	return at
}

// next returns the next proposal that a leader makes by itself, and its time: the settings of the application, as soon as
// every member can read them, or a tick. See TickAt.
func (m *Machine) next(ticked time.Time, upgraded bool) (envelope, time.Time) {
	if upgraded && m.settler != nil {
		if command := m.settler.Settle(); command != nil {
			return envelope{kind: kindPlain, body: command}, ticked.Add(minTick)
		}
	}
	return envelope{kind: kindTick}, m.TickAt(ticked)
}

// SnapshotDue reports whether enough was applied since the last snapshot.
func (m *Machine) SnapshotDue() bool {
	if m.cfg.SnapshotEntries > 0 && m.sinceEntries >= m.cfg.SnapshotEntries {
		return true
	}
	return m.cfg.SnapshotBytes > 0 && m.sinceBytes >= max(m.cfg.SnapshotBytes, m.size)
}

// Capture is the frozen state of a Machine.
type Capture struct {
	Index  uint64 // the last entry it holds
	format byte
	header []byte
	write  func(io.Writer) error
}

// Capture freezes the state, so that it can be written while the Machine goes on.
func (m *Machine) Capture() (*Capture, error) {
	write, err := m.cfg.StateMachine.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("consensus: snapshot of the state machine at %d: %w", m.index, err)
	}
	m.sinceBytes, m.sinceEntries = 0, 0
	return &Capture{Index: m.index, format: m.format(), header: m.header(), write: write}, nil
}

// Written tells the size of a snapshot that was written.
func (m *Machine) Written(size int64) { m.size = size }

// A snapshot is: format byte | length of the header (uvarint) | header | state of the application. The header is: index |
// the log's clock | sessions and, in format 2, epoch. Without an epoch a snapshot has format 1, for nodes of release 1.
// Format 3 adds: base | upload. Only a cluster that has begun a restore writes it.
const snapshotFormat = 3

// format returns the oldest format that can hold the state.
func (m *Machine) format() byte {
	switch {
	case m.base != 0 || !m.upload.Idle():
		return 3
	case m.epoch != 0:
		return 2
	}
	return 1
}

func (m *Machine) header() []byte {
	b := wire.AppendUvarint(nil, m.index)
	b = wire.AppendUvarint(b, uint64(m.now))
	if m.cfg.bug == bugSnapshotWithoutSessions {
		return newSessions().append(b)
	}
	b = m.sessions.append(b)
	if m.format() >= 2 {
		b = wire.AppendUint64(b, m.epoch)
	}
	if m.format() >= 3 {
		b = m.upload.Append(wire.AppendUvarint(b, m.base))
	}
	return b
}

// WriteTo writes the snapshot. It may be called once, beside the Machine's other methods.
func (c *Capture) WriteTo(w io.Writer) (int64, error) {
	counter := &countingWriter{w: w}
	start := wire.AppendUvarint([]byte{c.format}, uint64(len(c.header)))
	if _, err := counter.Write(append(start, c.header...)); err != nil {
		return counter.n, err
	}
	err := c.write(counter)
	return counter.n, err
}

// Restore replaces the state by the state in a snapshot, which covers the log through index. If the header is wrong,
// nothing has changed. After an error of the application the Machine must not be used any more.
func (m *Machine) Restore(index uint64, r io.Reader) error {
	header, rest, err := readHeader(r)
	if err != nil {
		return err
	}
	in := wire.NewReader(header)
	at, now := in.Uvarint(), int64(in.Uvarint())
	table := readSessions(&in)
	var epoch, base uint64
	var upload dump.Upload
	if in.Len() > 0 {
		epoch = in.Uint64()
	}
	if in.Len() > 0 {
		base, upload = in.Uvarint(), dump.ReadUpload(&in)
	}
	if now < 0 || at != index {
		in.Fail("state through %d where %d was expected", at, index)
	}
	if err := in.Done(); err != nil {
		return fmt.Errorf("consensus: snapshot header: %w", err)
	}
	if err := m.cfg.StateMachine.Restore(rest); err != nil {
		return fmt.Errorf("consensus: state machine restored at %d: %w", index, err)
	}
	m.index, m.now, m.epoch, m.sessions = index, now, epoch, table
	m.base, m.upload, m.used = base, upload, true
	m.sinceBytes, m.sinceEntries = 0, 0
	return nil
}

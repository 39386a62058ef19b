package replica

import (
	"bytes"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// This file holds the methods of a Machine for an application that is a consensus.Batcher, or consensus.Durable.

// batches is the position of such an application.
type batches struct {
	// ended is the index of the last batch. After a restart it is ahead of Machine.Index, and the entries through it are skipped.
	ended   uint64
	failure error // final

	// The other fields are for a durable application.
	database  uint64                // the id in its receipts; 0 before Resume
	claim     func() error          // precedes the first receipt; may be nil
	restoring bool                  // a Restore at ended+1 has begun, and has not ended
	stored    answers               // for the entries that are skipped
	answers   []byte                // the answers in the batch in progress
	frozen    func(io.Writer) error // the result of the last Freeze, until Releaser
}

const mismatchRemedy = "the database and the folder of a node belong together; " +
	"bring back both from the same time, or empty both and let the node join again"

// Resume reads the position of a durable application, before the first entry. It returns the id in the receipts. If the
// application has no receipt, its receipts will have the given id, and the result is 0.
func (m *Machine) Resume(database uint64) (found uint64, err error) {
	stored, err := m.Durable.Receipts()
	if err != nil {
		return 0, fmt.Errorf("%s: state machine: Receipts: %w", m.protocol, err)
	}
	newest, answers, err := readReceipts(stored)
	if err != nil {
		return 0, fmt.Errorf("%s: state machine: %w", m.protocol, err)
	}
	m.batches = batches{database: database, ended: newest.index, restoring: newest.restoring, stored: answers}
	if newest.restoring {
		m.batches.ended--
	}
	if newest.database != 0 {
		m.batches.database = newest.database
	}
	return newest.database, nil
}

// Skips reports whether the application has applied the next entry already, before a restart.
func (m *Machine) Skips() bool { return m.Index < m.batches.ended }

// Reached returns the last entry that a durable application has begun to apply, also before a restart.
func (m *Machine) Reached() uint64 {
	if m.batches.restoring {
		return m.batches.ended + 1
	}
	return m.batches.ended
}

// current reports whether the state of the application is the state at Index.
func (m *Machine) current() bool { return !m.Skips() && !m.batches.restoring }

// holds reports whether a durable application needs no snapshot for the log through an index.
func (m *Machine) holds(index uint64) bool { return m.Durable != nil && index <= m.batches.ended }

// Recall returns the result of ask, which asks the application about its state at the present entry. For an entry that
// is skipped, Recall returns the result of that time. The question must tell the entry from the entries of another log.
func (m *Machine) Recall(question uint64, ask func() []byte) []byte {
	if m.Durable == nil {
		return ask()
	}
	b, a := &m.batches, answer{index: m.Index + 1, question: uint32(question)}
	if !m.Skips() {
		a.result = ask()
		b.answers = a.append(b.answers)
	} else if stored, found := b.stored.take(a.index); found && stored.question == a.question {
		a.result = bytes.Clone(stored.result) // a session may keep it for long
	} else {
		m.mismatch()
	}
	m.sinceBytes += int64(len(a.result)) // so that the receipts have a bound
	return a.result
}

func (m *Machine) applyDurably(e coterie.Entry) []byte {
	return m.Recall(xxhash.Sum64(e.Command)^uint64(e.Time.UnixNano()), func() []byte { return m.app.Apply(e) })
}

// endEntry follows each entry. An error is final.
func (m *Machine) endEntry() error {
	if m.Skips() {
		if _, unused := m.batches.stored.take(m.Index + 1); unused {
			m.mismatch()
		}
	}
	return m.batches.failure
}

func (m *Machine) mismatch() {
	m.fail(fmt.Errorf("it has applied a log through %d, but its receipts do not match this entry; %s", m.batches.ended, mismatchRemedy))
}

// fail keeps the first error of the application.
func (m *Machine) fail(err error) {
	if m.batches.failure == nil {
		m.batches.failure = fmt.Errorf("%s: state machine at entry %d: %w", m.protocol, m.Index+1, err)
	}
}

// endBatch ends the batch of the entries through Index. An error is final.
func (m *Machine) endBatch() error {
	b := &m.batches
	if m.EndBatch == nil || b.failure != nil || m.Skips() {
		return b.failure
	}
	b.stored = nil
	switch {
	case m.Index == b.ended:
	case b.restoring:
		m.fail(fmt.Errorf("a crash has interrupted its Restore, and the log has no snapshot to repeat it; %s", mismatchRemedy))
	case m.store(m.Index, false) == nil:
		b.ended = m.Index
	}
	return b.failure
}

// store calls EndBatch. An error is final.
func (m *Machine) store(index uint64, restoring bool) (err error) {
	b := &m.batches
	if claim := b.claim; claim != nil {
		b.claim, err = nil, claim()
	}
	var encoded []byte
	if m.Durable != nil {
		encoded, b.answers = receipt{b.database, index, restoring, b.answers}.encode(), nil
	}
	if err == nil {
		err = m.EndBatch(index, encoded)
	}
	if err != nil {
		b.failure = fmt.Errorf("%s: state machine: batch through entry %d: %w", m.protocol, index, err)
	}
	return b.failure
}

// replace calls Restore of the application, for the state at an index. A durable application first stores a receipt that
// declares its state unusable. So the next start repeats an interrupted Restore, which need not be atomic.
func (m *Machine) replace(index uint64, r io.Reader) error {
	if err := m.endBatch(); err != nil {
		return err
	}
	b := &m.batches
	if m.EndBatch != nil {
		b.ended = max(index, 1) - 1
	}
	if m.Durable == nil {
		return m.app.Restore(r)
	}
	b.restoring = true
	if err := m.store(index, true); err != nil {
		return err
	}
	if err := m.Durable.SyncBatches(0); err != nil {
		return err
	}
	if err := m.app.Restore(r); err != nil {
		return err
	}
	b.restoring = false
	return m.Durable.SyncBatches(0) // Restore may write files beside the batches, which the next receipt must not overtake
}

// Releaser returns the function that ends the use of the last Freeze. Any goroutine may call that function. A database keeps
// a frozen state until it is written. So if no write has begun, the function begins a write that fails.
func (m *Machine) Releaser() (release func()) {
	write := m.batches.frozen
	m.batches.frozen = nil
	return func() {
		if write != nil {
			_ = write(writerFunc(func([]byte) (int, error) { return 0, coterie.ErrClosed })) // nobody wants the state
		}
	}
}

// once returns a function that calls write only at its first call.
func once(write func(io.Writer) error) func(io.Writer) error {
	var called atomic.Bool
	return func(w io.Writer) error {
		if called.Swap(true) {
			return coterie.ErrClosed
		}
		return write(w)
	}
}

package replica

import (
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// This file holds the methods of a Machine for an application that is a consensus.Batcher, or consensus.Durable.

const mismatchRemedy = "the database and the directory of a node belong together; " +
	"bring back both from the same time, or empty both and let the node join again"

// Resume reads the position of a durable application, before the first entry. It returns the id in the receipts. If the
// application has no receipt, its receipts will have the given id, and the result is 0.
func (m *Machine) Resume(database uint64) (found uint64, err error) {
	stored, err := m.Durable.Receipts()
	// Without its receipts the database would pass for empty, and the replay would apply its entries twice; see Skips.
	if err != nil {
		return 0, fmt.Errorf("%s: state machine: Receipts: %w", m.protocol, err)
	}
	newest, responses, err := readReceipts(stored)
	if err != nil {
		return 0, fmt.Errorf("%s: state machine: %w", m.protocol, err)
	}
	m.batches.resume(newest, responses, database)
	return newest.database, nil
}

// Skips reports whether the application has applied the next entry already, before a restart.
//
// Suppose that its database has stored entry 9, and the journal names snapshot 5. The replay would apply the entries 6 to 9 twice.
func (m *Machine) Skips() bool { return m.Index < m.batches.ended }

// Reached returns the last entry that a durable application has begun to apply, also before a restart.
// The Core takes that entry for committed. With a higher index, it could apply an entry that a later leader replaces.
func (m *Machine) Reached() uint64 {
	if m.batches.restoring {
		return m.batches.ended + 1
	}
	return m.batches.ended
}

// current reports whether the state of the application is the state at Index.
//
// During a replay the database is ahead, and after an interrupted Restore it is incomplete. A snapshot would spread that state under
// a wrong index.
func (m *Machine) current() bool { return !m.Skips() && !m.batches.restoring }

// holds reports whether a durable application needs no snapshot for the log through an index.
//
// Only then can a stub be restored. Suppose that the log was compacted through 9, and an operator brings back the database of
// entry 5. The node would go on without the entries 6 to 9.
func (m *Machine) holds(index uint64) bool { return m.Durable != nil && index <= m.batches.ended }

// Recall returns the result of ask, which asks the application about its state at the current entry. For an entry that
// is skipped, Recall returns the result of that time. The question must tell the entry from the entries of another log.
//
// The database is ahead of a skipped entry. If ask ran, it would apply a command twice, or answer for a later state.
func (m *Machine) Recall(question uint64, ask func() []byte) []byte {
	if m.Durable == nil {
		return ask()
	}
	b := &m.batches
	a := response{index: m.Index + 1, question: uint32(question)}
	if m.Skips() {
		result, ok := b.replay(a.index, a.question)
		// The database has applied another log; see batches.replay.
		if !ok {
			m.mismatch()
		}
		a.result = result
	} else {
		a.result = ask()
		b.record(a)
	}
	m.growth.Bytes += int64(len(a.result)) // so that the receipts have a bound
	return a.result
}

func (m *Machine) applyDurably(e coterie.Entry) []byte {
	return m.Recall(xxhash.Sum64(e.Command)^uint64(e.Time.UnixNano()), func() []byte { return m.app.Apply(e) })
}

// endEntry follows each entry. An error is final.
//
// An unused response shows that the database has applied a command that this log lacks. The replica would diverge; see batches.replay.
func (m *Machine) endEntry() error {
	if m.Skips() {
		_, unused := m.batches.stored.take(m.Index + 1)
		if unused { // the application has answered a question that this log does not ask
			m.mismatch()
		}
	}
	return m.batches.failure
}

func (m *Machine) mismatch() {
	m.fail(fmt.Errorf("it has applied a log through %d, but its receipts do not match this entry; %s", m.batches.ended, mismatchRemedy))
}

// fail keeps the first error of the application.
// If the error were lost, the replica would go on with a database that differs from its log.
func (m *Machine) fail(err error) {
	if m.batches.failure == nil {
		m.batches.fail(fmt.Errorf("%s: state machine at entry %d: %w", m.protocol, m.Index+1, err))
	}
}

// endBatch ends the batch of the entries through Index. An error is final.
func (m *Machine) endBatch() error {
	b := &m.batches
	// After a failure, a later receipt would cover entries that the database lacks.
	// During a replay, a receipt would replace the stored responses of its index, so the next start would fail.
	if m.EndBatch == nil || b.failure != nil || m.Skips() {
		return b.failure
	}
	b.endReplay()
	switch {
	// A second receipt for this index would replace the first, and lose the responses that the next replay needs.
	case m.Index == b.ended:
	// The database may hold a part of each state. Further entries would make it differ from the other replicas.
	case b.restoring:
		m.fail(fmt.Errorf("a crash has interrupted its Restore, and the log has no snapshot to repeat it; %s", mismatchRemedy))
	default:
		err := m.store(m.Index)
		// A failed batch must not count as stored. The database would lack entries that holds and Skips take for applied.
		if err == nil {
			b.endAt(m.Index)
		}
	}
	return b.failure
}

// store calls EndBatch. An error is final.
func (m *Machine) store(index uint64) error {
	b := &m.batches
	err := b.claimOnce()
	var encoded []byte
	// Without a receipt, the replay after a restart would apply this batch twice.
	if m.Durable != nil {
		encoded = b.takeReceipt(index)
	}
	// No receipt must precede the label; see batches.claimOnce.
	if err == nil {
		err = m.EndBatch(index, encoded)
	}
	// If the replica went on, the next receipt would cover the lost batch, and no replay would bring its writes back.
	if err != nil {
		b.fail(fmt.Errorf("%s: state machine: batch through entry %d: %w", m.protocol, index, err))
	}
	return b.failure
}

// replace calls Restore of the application, for the state at an index. A durable application first stores a receipt that
// declares its state unusable. So the next start repeats an interrupted Restore, which need not be atomic.
func (m *Machine) replace(index uint64, r io.Reader) error {
	// The open batch must end first. If it were written after Restore, it would put older values into the new state.
	if err := m.endBatch(); err != nil {
		return err
	}
	b := &m.batches
	if m.EndBatch != nil {
		b.endAt(max(index, 1) - 1)
	}
	if m.Durable == nil {
		return m.app.Restore(r)
	}
	b.beginRestore()
	// The receipt must be durable first. Otherwise a crash within Restore would leave a partial state that passes for the old state.
	if err := m.store(index); err != nil {
		return err
	}
	if err := m.Durable.SyncBatches(0); err != nil {
		return err
	}
	// The mark of the restore must stay. Otherwise the next receipt would declare a partial state complete.
	if err := m.app.Restore(r); err != nil {
		return err
	}
	b.endRestore()
	return m.Durable.SyncBatches(0) // Restore may write files beside the batches, which the next receipt must not overtake
}

// Releaser returns the function that ends the use of the last Freeze. Any goroutine may call that function. A database keeps
// a frozen state until it is written. So if no write has begun, the function begins a write that fails.
func (m *Machine) Releaser() (release func()) {
	write := m.batches.takeFrozen()
	return func() {
		if write != nil {
			_ = write(writerFunc(func([]byte) (int, error) { return 0, coterie.ErrClosed })) // nobody wants the state
		}
	}
}

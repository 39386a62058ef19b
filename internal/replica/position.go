package replica

import (
	"bytes"
	"cmp"
	"io"
	"sync/atomic"

	"github.com/coterie-go/coterie"
)

// batches is the position of an application that is a consensus.Batcher, or consensus.Durable.
//
// Invariant: each recorded response goes into exactly one receipt, and the label of the database precedes the first receipt.
type batches struct {
	// ended is the index of the last batch. After a restart it is ahead of Machine.Index, and the entries through it are skipped.
	ended   uint64
	failure error // final

	// The other fields are for a durable application.
	database  uint64                // the id in its receipts; 0 before Resume
	claim     func() error          // precedes the first receipt; may be nil
	restoring bool                  // a Restore at ended+1 has begun, and has not ended
	stored    responses             // for the entries that are skipped
	responses []byte                // the responses in the batch in progress
	frozen    func(io.Writer) error // the result of the last Freeze, until Releaser
}

// resume continues after the newest stored receipt. Without a receipt, the database gets the given id.
func (b *batches) resume(newest receipt, stored responses, database uint64) {
	*b = batches{database: cmp.Or(newest.database, database), ended: newest.index, restoring: newest.restoring, stored: stored}
	// Otherwise the half-restored database would pass for the state at that index, and Restore would not be repeated; see Machine.holds.
	if newest.restoring {
		b.ended-- // the state has not reached the index of that receipt
	}
}

// claimBy sets the function that stores the label of the database.
func (b *batches) claimBy(claim func() error) { b.claim = claim }

// claimOnce precedes each receipt. Suppose that a receipt were stored before the label, and that the node crashed in between.
// The next start would reject its own database.
func (b *batches) claimOnce() error {
	claim := b.claim
	if claim == nil {
		return nil
	}
	b.claim = nil
	return claim()
}

func (b *batches) record(a response) { b.responses = a.append(b.responses) }

// replay takes the stored response for a skipped entry. It reports false unless the application was asked the same question.
//
// Suppose that an operator combines a database with a log of another history. The node would skip entries that the database has
// never applied, and would diverge silently.
func (b *batches) replay(index uint64, question uint32) (result []byte, ok bool) {
	stored, found := b.stored.take(index)
	if !found || stored.question != question {
		return nil, false
	}
	return bytes.Clone(stored.result), true // a session may keep it for long
}

// endReplay releases the stored responses.
func (b *batches) endReplay() { b.stored = nil }

// takeReceipt encodes the responses of the batch in progress, and begins the next batch.
func (b *batches) takeReceipt(index uint64) []byte {
	encoded := receipt{b.database, index, b.restoring, b.responses}.encode()
	b.responses = nil
	return encoded
}

func (b *batches) endAt(index uint64) { b.ended = index }

func (b *batches) beginRestore() { b.restoring = true }

func (b *batches) endRestore() { b.restoring = false }

func (b *batches) fail(err error) { b.failure = err }

// freeze keeps the function that writes a frozen state, and returns it in a form that writes only once.
func (b *batches) freeze(write func(io.Writer) error) func(io.Writer) error {
	b.frozen = once(write)
	return b.frozen
}

func (b *batches) takeFrozen() (write func(io.Writer) error) {
	write = b.frozen
	b.frozen = nil
	return write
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

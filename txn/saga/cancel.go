package saga

import (
	"context"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie/internal/errkind"
)

// Cancel makes a running saga compensate. It ends the contexts of the running steps, and the compensation begins after
// they have returned. A saga that already compensates continues to do so. A step may call Cancel.
//
// Cancel returns when the cancellation is durable, so no further step begins after a restart either. It comes too late if
// the last steps are already running and succeed: the saga is then Done. [Engine.Wait] returns the outcome.
//
// Concurrent calls share one sync. So cancel many sagas from many goroutines: in a loop, the later sagas run on meanwhile.
//
// Test the errors in this order:
//   - coterie.ErrClosed, or coterie.ErrUnknownOutcome with an error of the journal: call Cancel again after a restart.
//   - ErrUnknown: the saga is unknown, finished or Stuck. A stopped engine may report it beside coterie.ErrClosed.
func (e *Engine) Cancel(id string, reason error) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	l := e.live[id]
	var rejection error
	if l == nil || l.stuck {
		rejection = ErrUnknown
	}
	if e.closed || e.log.Err() != nil {
		rejection = errors.Join(rejection, e.endLocked())
	}
	if rejection != nil {
		return fmt.Errorf("saga: cancel %q: %w", id, rejection)
	}
	if reason == nil {
		reason = context.Canceled
	}
	cause := fmt.Errorf("%w: %w", errCancelled, reason)
	l.cancel(cause)
	if l.in.state == Running && !l.in.cancelled() {
		for _, rec := range cancellation(id, clip(cause.Error())) {
			if err := e.enterLocked(rec); err != nil {
				return err
			}
		}
	}
	if err := e.log.Sync(); err != nil { // also for the record of an earlier Cancel, or of a failed step
		return fmt.Errorf("saga: cancel %q: %w", id, errkind.Unknown(err))
	}
	return nil
}

// cancelled reports whether a saga must compensate as soon as its running steps have returned.
func (in *instance) cancelled() bool { return in.state == Running && in.reason != "" }

// cancellationID is the saga ID in the records of all cancellations.
const cancellationID = "\x00coterie/txn/saga\x00cancellation"

// cancellation returns the records of a call of Cancel.
//
// The saga's own recordCompensating must wait for the result of the running step, because Undo needs that result.
// A cancellation is stored as another saga that begins and ends at once. Its only step is the ID, and its input is the reason.
func cancellation(id, reason string) []*record {
	return []*record{
		{kind: recordBegin, id: cancellationID, steps: []string{id}, blob: []byte(reason)},
		{kind: recordCompensating, id: cancellationID},
	}
}

func (b *book) applyCancellation(rec *record) error {
	if rec.kind != recordBegin {
		return nil
	}
	in := b.sagas[rec.steps[0]]
	if in == nil || in.state != Running {
		return fmt.Errorf("saga: a cancellation of %q, which is not running", rec.steps[0])
	}
	in.reason = string(rec.blob)
	return nil
}

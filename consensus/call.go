package consensus

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/waiting"
)

// calls are the calls of Call that have no answer yet.
type calls struct {
	waiting.Calls[uint64, error]
	last atomic.Uint64 // the id of the newest call
}

// Call runs an asynchronous operation of the protocol, such as a membership change. It runs f with the core, as [Driver.Do]
// does, and returns the error of the [Done] event with that id. If ctx is done or the node stops before that event, the error
// also wraps [coterie.ErrUnknownOutcome]. If f has not run, the error is the same as for Do.
func (d *Driver[C]) Call(ctx context.Context, f func(now time.Time, core C, id uint64)) error {
	id := d.calls.last.Add(1)
	answer := d.calls.Add(id)
	defer d.calls.Forget(id)
	if err := d.Do(ctx, func(now time.Time, core C) { f(now, core, id) }); err != nil {
		return err
	}
	outcome, err := waiting.Await(ctx, d.Done(), answer)
	// The core has the call. After a plain error, an operator would rely on the old members while the change still commits.
	if err != nil {
		return fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, err)
	}
	return outcome
}

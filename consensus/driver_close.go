package consensus

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/host"
)

// Done returns a channel that is closed when the driver has stopped, after Close or a fatal error.
func (d *driver) Done() <-chan struct{} { return d.run.Done() }

// Err returns the fatal error that stopped the driver: a host error, a corrupt snapshot, or a log from a newer version. It
// returns nil while the driver runs and after a clean Close.
func (d *driver) Err() error { return d.run.Err() }

// Close stops the driver and waits for its goroutines. A pending proposal gets ErrClosed, and also ErrUnknownOutcome if
// it had reached the core. Close returns Err, or host.ErrJournalStuck if a sync hangs. Closing twice is harmless.
//
// A leader of Paxos first steps down, and stays to vote for its successor: at most a quarter of its election timeout.
func (d *driver) Close() error { return d.CloseWith(nil) }

// CloseWith closes the driver and then, in order, everything else that was opened for it. A journal that hangs in a
// sync is left open, because its Close would wait for that sync.
func (d *driver) CloseWith(own []io.Closer) error {
	d.closing.Do(func() {
		err := d.halt()
		own = append(d.own, own...)
		if errors.Is(err, host.ErrJournalStuck) {
			own = slices.DeleteFunc(own, func(c io.Closer) bool {
				_, journal := c.(coterie.Journal)
				return journal
			})
		}
		d.closeErr = err
		if len(own) > 0 {
			d.closeErr = errors.Join(err, closeAll(own))
		}
	})
	return d.closeErr
}

func (d *driver) halt() error {
	d.callbacks.BeginClose()
	d.intake.reject(errStopped)
	d.handOver()
	d.run.BeginStop()
	d.view.stop() // the readers of Leadership must not wait for a slow disk
	d.unwatch()
	if d.forward != nil {
		_ = d.forward.close() // forwarded calls in flight get no response
	}
	return d.run.Close()
}

// downStepper is an optional interface of an [Owned] Core: it ends its leadership before the driver closes.
type downStepper interface {
	StepDown(now time.Time) (othersMayLead bool)
}

// handOver lets a leading core step down, and waits for a successor. The core's rejections are then ignored, so that the pending
// calls end with ErrClosed.
func (d *driver) handOver() {
	if d.stepper == nil || d.shared == nil || d.Status().Leader != d.id {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), d.shared.HandoverTimeout)
	defer cancel()
	err := d.do(ctx, func(now time.Time, _ Core) { d.leaving = d.stepper.StepDown(now) })
	if err != nil || !d.leaving {
		return
	}
	for leader := range d.Leadership(ctx) {
		if leader.ID != "" && leader.ID != d.id {
			return
		}
	}
}

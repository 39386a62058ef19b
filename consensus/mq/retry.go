package mq

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/errkind"
)

// grace is the time for cleanup after the caller's context is done.
const grace = 5 * time.Second

// withGrace returns a context that outlives ctx by the grace period.
func withGrace(ctx context.Context) (context.Context, context.CancelFunc) { return outlive(ctx, grace) }

// outlive returns a context that is cancelled a duration after ctx, with the same cause.
func outlive(ctx context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	if by == 0 {
		return ctx, func() {}
	}
	longer, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		_ = backoff.Sleep(longer, by)
		cancel(context.Cause(ctx))
	})
	return longer, func() {
		stop()
		cancel(nil)
	}
}

// pauses returns the pauses between two tries or polls.
func pauses() backoff.Policy {
	return backoff.Policy{First: time.Millisecond, Longest: 100 * time.Millisecond}
}

// persist repeats a call while its error is temporary. A repeat of the call must be harmless.
func persist(ctx context.Context, call func() error) error {
	for earlier := 0; ; earlier++ {
		err := call()
		if !temporary(err) {
			return err
		}
		if pauses().Wait(ctx, earlier) != nil {
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
}

func temporary(err error) bool {
	return err != nil && !errors.Is(err, coterie.ErrClosed) && !errors.Is(err, consensus.ErrResultTooLarge) &&
		!errors.Is(err, coterie.ErrTooLarge) &&
		(errors.Is(err, coterie.ErrNotLeader) || errors.Is(err, coterie.ErrNoQuorum) ||
			errors.Is(err, coterie.ErrOverloaded) || errors.Is(err, coterie.ErrUnknownOutcome))
}

// commitPersistently commits a batch whose repeat is harmless, because a token or a producer's number guards it.
func commitPersistently(ctx context.Context, b Broker, batch Batch) (receipt Receipt, err error) {
	unknown := false
	err = persist(ctx, func() (err error) {
		receipt, err = b.Commit(ctx, batch)
		unknown = unknown || errors.Is(err, coterie.ErrUnknownOutcome)
		return err
	})
	if unknown && errkind.IsRejection(err) { // only the last try was rejected
		err = errkind.Unknown(err)
	}
	return receipt, err
}

// takePersistently waits until the queue hands out at least one message.
func takePersistently(ctx context.Context, b Broker, queue string, limit int) (deliveries []Delivery, err error) {
	for len(deliveries) == 0 && err == nil {
		err = persist(ctx, func() (err error) {
			deliveries, err = b.Take(ctx, Take{Queue: queue, Max: limit, Wait: maxTimeout})
			return err
		})
	}
	return deliveries, err
}

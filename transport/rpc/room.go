package rpc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
)

// maxRoomWait is how long a call waits for room in a queue of the default size. A burst passes within that time. A queue
// that stays full for longer shows a real overload, which the caller must learn.
const maxRoomWait = time.Second

// fullQueueError is the error of a request that does not fit into the queue of its connection. Nothing was sent.
type fullQueueError struct {
	out  *outbox
	size int // bytes of the request
}

func (e *fullQueueError) Error() string {
	return "rpc: requests wait to be written: " + coterie.ErrOverloaded.Error()
}

func (e *fullQueueError) Unwrap() error { return coterie.ErrOverloaded }

// awaitRoom waits for room after a *fullQueueError, and returns nil if the request is to be offered again. Otherwise it
// returns the error of the call. All waits of one call share the time limit in until, which is zero before the first wait.
func (c *clientCore) awaitRoom(ctx context.Context, err error, until *time.Time) error {
	full, ok := errors.AsType[*fullQueueError](err)
	if !ok || !c.waitsForRoom {
		return err
	}
	if until.IsZero() {
		*until = time.Now().Add(maxRoomWait)
	}
	left := time.Until(*until)
	if left <= 0 {
		return err
	}
	timer := time.NewTimer(left)
	defer timer.Stop()
	// An offer compresses and sums the whole request, so a call that has lost the room to others makes none.
	for !full.out.fits(full.size) {
		select {
		case <-full.out.taken():
		case <-timer.C:
			return nil // another server may have room by now
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
	return nil
}

// Package shutdown holds the steps by which the node of a commit protocol finishes its transactions and delivers its last messages.
//
// Suppose that a participant commits, and closes for good while its acknowledgement waits for a sync or in the transport's queue.
// Its peer would keep the transaction, and repeat the decision forever.
package shutdown

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
)

const (
	// outcomeWait is the maximum wait for the outcomes in progress. It covers a slow round trip and a few slow syncs.
	outcomeWait = time.Second
	// Grace is the maximum wait for the receivers of the last messages.
	Grace = 250 * time.Millisecond
	// Timeout bounds all steps together, including their syncs.
	Timeout = 2 * time.Second

	pollInterval = time.Millisecond
)

// Reason is the reason of the No votes and aborts of a closing node. Suppose that such a node voted Yes. The transaction
// could commit, and then wait for the node forever.
const Reason = "the node is closing"

// AwaitOutcomes waits until a Core is drained. After half of the time each poll calls giveUp, which must stop the waiting for
// votes. The other half is for the aborts.
func AwaitOutcomes[C any](ctx context.Context, do Do[C], drained func(core C) bool, giveUp func(now time.Time, core C)) {
	halfTime := time.Now().Add(outcomeWait / 2)
	Await(ctx, do, outcomeWait, func(core C) bool {
		if now := time.Now(); !now.Before(halfTime) {
			giveUp(now, core)
		}
		return drained(core)
	})
}

// Do runs a function with a Core, as the method of a host does.
type Do[C any] func(ctx context.Context, f func(now time.Time, core C)) error

// Await polls a Core until done returns true, or the wait is over. It also returns when ctx is done or the host has stopped.
func Await[C any](ctx context.Context, do Do[C], wait time.Duration, done func(core C) bool) {
	end := time.Now().Add(wait)
	for {
		finished := false
		err := do(ctx, func(_ time.Time, core C) { finished = done(core) })
		if err != nil || finished || !time.Now().Before(end) {
			return
		}
		time.Sleep(pollInterval)
	}
}

// Closing decides the result of Close. A program may close the journal before the node. The last records then stay unsaved
// and unacknowledged, and the next start repeats their work. Close does not report that as an error.
type Closing struct{ healthy atomic.Bool }

// Begin takes the host's error from before the steps of Close.
func (c *Closing) Begin(hostErr error) {
	if hostErr == nil {
		c.healthy.Store(true)
	}
}

// Result takes the result of the host's Close.
func (c *Closing) Result(err error) error {
	if c.healthy.Load() && errors.Is(err, coterie.ErrClosed) {
		return nil
	}
	return err
}

// Receivers holds the time of the last acknowledgement, No vote or decision to each peer.
// A nil map records nothing, for a Core without a Node.
type Receivers map[coterie.NodeID]time.Time

// Add records such a message.
func (r Receivers) Add(now time.Time, peer coterie.NodeID) {
	if r == nil {
		return
	}
	if _, known := r[peer]; !known {
		r.expire(now)
	}
	r[peer] = now
}

// Recent lists the peers whose messages may still be in the transport's queue.
func (r Receivers) Recent(now time.Time) []coterie.NodeID {
	r.expire(now)
	return slices.Sorted(maps.Keys(r))
}

func (r Receivers) expire(now time.Time) {
	maps.DeleteFunc(r, func(_ coterie.NodeID, sent time.Time) bool { return now.Sub(sent) > Timeout })
}

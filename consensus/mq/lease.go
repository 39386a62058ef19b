package mq

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/deadline"
)

var errLeaseOver = fmt.Errorf("%w: the broker has not renewed it in time", ErrStale)

// lease is the consumer's view of the time for which it has a delivery or its partitions. A consumer that is cut off hears of no
// loss, so it must stop by its own clock. The time counts from the moment at which the renewal was sent.
type lease struct {
	lose context.CancelCauseFunc

	mu    sync.Mutex // guards the following fields
	end   time.Time
	timer *time.Timer // nil after stop
}

// newLease returns a lease that calls lose at its end. Call stop.
func newLease(end time.Time, lose context.CancelCauseFunc) *lease {
	l := &lease{lose: lose, end: end}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timer = time.AfterFunc(deadline.Wait(time.Now(), end), func() { l.renew(time.Time{}) })
	return l
}

// renew moves the end, unless end is zero. The new end may be earlier.
func (l *lease) renew(end time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !end.IsZero() {
		l.end = end
	}
	if wait := deadline.Wait(time.Now(), l.end); wait == 0 {
		l.lose(errLeaseOver)
	} else if l.timer != nil {
		l.timer.Reset(wait)
	}
}

// check calls lose if the lease has ended. The timer can be a second late after the machine was suspended.
func (l *lease) check() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if deadline.Passed(time.Now(), l.end) {
		l.lose(errLeaseOver)
	}
}

func (l *lease) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer != nil {
		l.timer.Stop()
		l.timer = nil
	}
}

// leaseOf returns the present AckWait of a queue or Lease of a group, which an operator may have changed. If the broker does not
// say, it returns the last value.
func leaseOf(ctx context.Context, b Broker, name string, last time.Duration) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, last/3) // the next renewal must not wait for it
	defer cancel()
	info, _ := b.Inspect(ctx, name) // the next renewal reports a lasting error
	var present time.Duration
	switch d := info.Declaration.(type) {
	case Queue:
		present = d.AckWait
	case Group:
		present = d.Lease
	}
	if present <= 0 {
		return last
	}
	return present
}

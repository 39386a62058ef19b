package mq

import (
	"cmp"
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

// renewer repeats a Commit that renews a lease, three times in each lease. It does not wait for the last response, so a call may
// take up to two thirds of the lease. It also follows the length of the lease, which an operator may change.
type renewer struct {
	broker Broker
	batch  Batch
	name   string        // the queue or group that has the length
	length time.Duration // the last known length
	most   time.Duration // the longest pause between two renewals

	renewed   func(end time.Time, r Receipt)
	shortened func(end time.Time)
}

const renewalsPerLease = 3

type renewal struct {
	sent    time.Time
	length  time.Duration // as known at that time
	receipt Receipt
	err     error
}

// run begins with a renewal. It returns when ctx is done or the broker rejects a renewal.
func (r *renewer) run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	responses, lengths, due := make(chan renewal, renewalsPerLease), make(chan time.Duration, 1), time.NewTimer(0)
	defer due.Stop()
	var sent, newest time.Time // when the last renewal was sent, and the newest confirmed one
	for flying, inspecting := 0, false; ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-due.C:
			// Renewals that fly together are spread over the lease, or their responses would leave a gap.
			if due.Reset(r.pause()); flying == 0 || flying < renewalsPerLease && time.Since(sent) >= r.length/renewalsPerLease-r.pause()/2 {
				flying, sent = flying+1, time.Now()
				a := renewal{sent: sent, length: r.length}
				running.Go(func() {
					a.receipt, a.err = commitPersistently(ctx, r.broker, r.batch)
					responses <- a
				})
			}
		case a := <-responses:
			if flying--; a.err != nil {
				return a.err
			}
			if a.sent.After(newest) {
				newest = a.sent
				r.renewed(newest.Add(min(a.length, r.length)), a.receipt)
			}
			if !inspecting {
				inspecting = true
				running.Go(func() { lengths <- leaseOf(ctx, r.broker, r.name) })
			}
		case length := <-lengths:
			before := r.length
			if inspecting, r.length = false, cmp.Or(length, before); r.length < before {
				r.shortened(newest.Add(r.length))
				due.Reset(r.pause() - time.Since(newest))
			}
		}
	}
}

func (r *renewer) pause() time.Duration { return min(r.length/renewalsPerLease, r.most) }

// leaseOf returns the AckWait of a queue or the Lease of a group, or 0 if the broker does not say.
func leaseOf(ctx context.Context, b Broker, name string) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, maxTimeout)
	defer cancel()
	info, _ := b.Inspect(ctx, name) // the next renewal reports a lasting error
	switch d := info.Declaration.(type) {
	case Queue:
		return d.AckWait
	case Group:
		return d.Lease
	}
	return 0
}

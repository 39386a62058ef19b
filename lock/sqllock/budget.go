package sqllock

import (
	"context"
	"math"
	"sync/atomic"
	"time"
)

const (
	// defaultConnections applies to a pool without MaxOpenConns. PostgreSQL accepts 100 connections by default, for all instances.
	defaultConnections = 16
	// longWait is the wait for a slot that shows a lane to be too narrow.
	longWait = 500 * time.Millisecond
)

// budget shares out the connections of a Client, so that waiters delay neither renewals nor new callers.
type budget struct {
	renewals *lane // also has the releases
	attempts *lane
	polls    *lane // an attempt that follows an unsuccessful attempt needs a slot here too
}

func newBudget(maxOpenConns int) budget {
	if n := maxOpenConns; n > 0 { // the pool limits the sum
		return budget{renewals: newLane(n, 0, 0), attempts: newLane(n/2, 0, 0), polls: newLane(n/4, 0, 0)}
	}
	// The extra slots make a lane four times as wide, and the reserve doubles that.
	const half, quarter = defaultConnections / 2, defaultConnections / 4
	return budget{renewals: newLane(half, 3*half, 0), attempts: newLane(half, 3*half, 4*half), polls: newLane(quarter, 3*quarter, 0)}
}

// lane bounds the concurrent statements of one kind. It is safe for concurrent use.
//
// Its extra slots are for a distant database, where the usual slots would cost leases. Its reserve is for the callers that
// would miss their deadlines. A database that has stalled gets neither, because more connections would only add to its trouble.
type lane struct {
	usual, extra, reserve slots

	waiters   atomic.Int64
	responses atomic.Int64
	movedAt   atomic.Pointer[time.Time] // the last response, or the last entry without a wait
}

func newLane(usual, extra, reserve int) *lane {
	l := &lane{usual: make(slots, max(usual, 1)), extra: make(slots, extra), reserve: make(slots, reserve)}
	l.noteMovement()
	return l
}

func (l *lane) noteMovement() { l.movedAt.Store(new(time.Now())) }

// slot is the right to run statements, until leave.
type slot struct {
	lane *lane
	in   slots
}

// enter waits for a slot. The TTL shortens the wait for an extra slot.
func (l *lane) enter(ctx context.Context, ttl time.Duration) (slot, error) {
	select {
	case l.usual <- struct{}{}:
		l.noteMovement()
		return slot{l, l.usual}, nil
	default:
	}
	if cap(l.extra) == 0 {
		return slot{l, l.usual}, l.usual.enter(ctx)
	}
	w := waiter{lane: l, began: time.Now(), timeout: math.MaxInt64, responses: l.responses.Load()}
	w.longWait = max(min(longWait, ttl/8), time.Millisecond)
	if deadline, ok := ctx.Deadline(); ok {
		w.timeout = deadline.Sub(w.began)
	}
	l.waiters.Add(1)
	defer l.waiters.Add(-1)
	return w.await(ctx)
}

// waiter is a caller that has found all usual slots taken.
type waiter struct {
	lane      *lane
	began     time.Time
	timeout   time.Duration // from began to the deadline
	longWait  time.Duration // the constant, or less for a short TTL
	responses int64         // the lane's count at began
}

// await checks only a few times whether the waiter may use more slots. Each check puts it at the end of the channel's queue.
func (w *waiter) await(ctx context.Context) (slot, error) {
	l := w.lane
	var extra, reserve slots // each is nil until this waiter may use it
	check := time.NewTimer(min(w.longWait, w.timeout/8))
	defer check.Stop()
	for {
		select {
		case l.usual <- struct{}{}:
			return slot{l, l.usual}, nil
		case extra <- struct{}{}:
			return slot{l, extra}, nil
		case reserve <- struct{}{}:
			return slot{l, reserve}, nil
		case <-ctx.Done():
			return slot{}, ctx.Err()
		case <-check.C:
		}
		switch waited := time.Since(w.began); {
		case w.risksItsDeadline(waited):
			extra = l.extra
			reserve = l.reserve
		case waited >= w.longWait && w.served() > 0:
			extra = l.extra
		default:
			check.Reset(w.longWait - waited%w.longWait)
		}
	}
}

// served returns the number of the lane's responses during the wait.
func (w *waiter) served() int64 { return w.lane.responses.Load() - w.responses }

// risksItsDeadline reports whether the queue, at its rate so far, would take over half of the waiter's time.
//
// The waiter cannot demand a response as a sign of health. On a distant database, one grant may take most of its time.
func (w *waiter) risksItsDeadline(waited time.Duration) bool {
	if stalled := time.Since(*w.lane.movedAt.Load()) >= w.longWait; stalled {
		return false
	}
	servedInTime := float64(w.served()) * w.timeout.Seconds() / 2 / waited.Seconds()
	return servedInTime < float64(w.lane.waiters.Load())
}

// leave takes the error of the statements.
func (s slot) leave(err error) {
	if responded(err) {
		s.lane.responses.Add(1)
		s.lane.noteMovement()
	}
	s.in.leave()
}

// slots is a semaphore.
type slots chan struct{}

func (s slots) enter(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s slots) leave() { <-s }

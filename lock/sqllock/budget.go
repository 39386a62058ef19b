package sqllock

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// defaultConnections applies to a pool without MaxOpenConns. PostgreSQL accepts 100 connections by default, for all instances.
	defaultConnections = 16
	// extraFactor gives the extra slots of a lane, as a multiple of its usual slots.
	extraFactor = 3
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
		return budget{renewals: newLane(n, 0), attempts: newLane(n/2, 0), polls: newLane(n/4, 0)}
	}
	const n = defaultConnections
	return budget{renewals: newLane(n/2, extraFactor), attempts: newLane(n/2, extraFactor), polls: newLane(n/4, extraFactor)}
}

// lane bounds the concurrent statements of one kind. It is safe for concurrent use.
//
// Its extra slots are for a distant database, where the usual slots would cost leases. A database that has stalled gets none
// of them, because more connections would only add to its trouble.
type lane struct {
	usual, extra slots
	responses    atomic.Uint64
}

func newLane(usual, factor int) *lane {
	return &lane{usual: make(slots, max(usual, 1)), extra: make(slots, usual*factor)}
}

// slot is the right to run statements, until leave.
type slot struct {
	lane *lane
	in   slots
}

// enter waits for a slot. The TTL shortens the wait for an extra slot.
func (l *lane) enter(ctx context.Context, ttl time.Duration) (slot, error) {
	select {
	case l.usual <- struct{}{}:
		return slot{l, l.usual}, nil
	default:
	}
	var extra slots // is nil until this caller may use it
	responses := l.responses.Load()
	ticker := time.NewTicker(max(min(longWait, ttl/8), time.Millisecond))
	defer ticker.Stop()
	for {
		select {
		case l.usual <- struct{}{}:
			return slot{l, l.usual}, nil
		case extra <- struct{}{}:
			return slot{l, extra}, nil
		case <-ticker.C:
			if l.responses.Load() != responses {
				extra = l.extra
				ticker.Stop()
			}
		case <-ctx.Done():
			return slot{}, ctx.Err()
		}
	}
}

// leave takes the error of the statements.
func (s slot) leave(err error) {
	if responded(err) {
		s.lane.responses.Add(1)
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

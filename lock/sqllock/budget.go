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
	// reserveFactor gives the reserve of the attempts in the same way.
	reserveFactor = 4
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
	b := budget{renewals: newLane(n/2, extraFactor), attempts: newLane(n/2, extraFactor), polls: newLane(n/4, extraFactor)}
	b.attempts.reserve = make(slots, n/2*reserveFactor)
	return b
}

// lane bounds the concurrent statements of one kind. It is safe for concurrent use.
//
// Its extra slots are for a distant database, where the usual slots would cost leases. A database that has stalled gets none
// of them, because more connections would only add to its trouble. Its reserve is for callers that would miss their deadlines.
type lane struct {
	usual, extra, reserve slots

	responses atomic.Uint64
	waiters   atomic.Int64

	// Only the lane of the attempts has these estimates.
	connect time.Duration // of a new connection; a default pool keeps only two idle connections
	turn    typicalTime   // of the statements in one slot
}

// typicalTime follows a series of durations, by at most a quarter for each. So the few statements of a stall do not make a
// near database look distant. It is safe for concurrent use, but may then miss a duration.
type typicalTime struct{ nanoseconds atomic.Int64 }

func (t *typicalTime) get() time.Duration  { return time.Duration(t.nanoseconds.Load()) }
func (t *typicalTime) set(d time.Duration) { t.nanoseconds.Store(int64(d)) }

func (t *typicalTime) add(d time.Duration) {
	known := t.get()
	step := max(known/4, time.Microsecond)
	t.set(min(max(d, known-step), known+step))
}

func newLane(usual, factor int) *lane {
	return &lane{usual: make(slots, max(usual, 1)), extra: make(slots, usual*factor)}
}

// expect sets the first estimates, before the lane is used.
func (l *lane) expect(d distance) {
	l.connect = d.connect
	l.turn.set(d.grant)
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
	position := l.waiters.Add(1)
	defer l.waiters.Add(-1)
	extraWait := max(min(longWait, ttl/8), time.Millisecond)
	extra, reserve := l.slotsForDeadline(ctx, int(position), extraWait) // each is nil unless this caller may use it
	responses := l.responses.Load()
	ticker := time.NewTicker(extraWait)
	defer ticker.Stop()
	for {
		select {
		case l.usual <- struct{}{}:
			return slot{l, l.usual}, nil
		case extra <- struct{}{}:
			return slot{l, extra}, nil
		case reserve <- struct{}{}:
			return slot{l, reserve}, nil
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

// slotsForDeadline returns the further slots that a caller needs at once, to be done in three quarters of its time.
// The first waiter has position 1. It would get an extra slot anyway after extraWait.
//
// The caller cannot wait for a response as a sign of health, because one grant on a distant database may take most of its time.
// It cannot take silence for distance either: after a short stall, all instances together would fill the server.
func (l *lane) slotsForDeadline(ctx context.Context, position int, extraWait time.Duration) (extra, reserve slots) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return nil, nil
	}
	available := time.Until(deadline)/4*3 - l.connect
	byUsual := l.serves(l.usual, available) - cap(l.usual) // the callers in the slots come first
	switch {
	case position <= byUsual+l.serves(l.extra, available-extraWait):
		return nil, nil
	case position <= byUsual+l.serves(l.extra, available)-cap(l.extra): // other callers may take all extra slots first
		return l.extra, nil
	}
	return l.extra, l.reserve
}

// serves estimates how many callers some slots serve in a time.
func (l *lane) serves(s slots, within time.Duration) int {
	turns := max(within, 0) / max(l.turn.get(), 1)
	return cap(s) * int(min(turns, 1<<20)) // the bound keeps the product within 32 bits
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

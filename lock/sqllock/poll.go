package sqllock

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/lock"
)

// pollsPerDiagnosis lets a waiter look for a blocking transaction about every 1.5 s.
const pollsPerDiagnosis = 8

// try makes the only attempt of TryAcquire.
func (c *Client) try(ctx context.Context, name string, ttl time.Duration) (*lock.Lease, error) {
	return c.attempt(ctx, name, ttl, true)
}

// poll makes attempts until one succeeds, or until they have failed for one TTL.
func (c *Client) poll(ctx context.Context, name string, ttl time.Duration) (*lock.Lease, error) {
	leave, err := c.turns.enter(ctx, name)
	if err != nil {
		return nil, err
	}
	defer leave()
	if err := c.giveWay(ctx, name); err != nil {
		return nil, err
	}
	failingSince := time.Now()
	lease, err := c.attempt(ctx, name, ttl, true)
	for tries := 1; ; tries++ {
		busy := errors.Is(err, lock.ErrBusy)
		switch {
		case busy:
		case err == nil, ctx.Err() != nil, time.Since(failingSince) >= ttl:
			return lease, err
		default:
			c.warn("sqllock: cannot acquire a lock", name, err)
		}
		if err := retries.Wait(ctx, tries-1); err != nil {
			return nil, err
		}
		var s slot
		if s, err = c.budget.polls.enter(ctx, ttl); err != nil {
			return nil, err
		}
		if busy {
			failingSince = time.Now()
		}
		lease, err = c.attempt(ctx, name, ttl, tries%pollsPerDiagnosis == 0)
		s.leave(err)
	}
}

// restAfter returns the time for which a Client leaves a lock to others, after it has held the lock.
//
// Suppose that an instance takes a lock in a loop. Without a rest, the lock would be free for less than a round trip, and
// no poll would find it so. With the rest, about each ninth poll does. A longer rest than one poll would gain nothing.
func restAfter(held time.Duration) time.Duration {
	// Timers are too coarse for a shorter rest than this. Random rounding keeps the average.
	unit := retries.First
	return min((held/8 + rand.N(unit)).Truncate(unit), retries.Longest)
}

// giveWay waits for the end of this Client's rest. It leaves the caller at least half of its time.
func (c *Client) giveWay(ctx context.Context, name string) error {
	previous, found := c.ended.last(name)
	if !found {
		return nil
	}
	rest := time.Until(previous.retake)
	if deadline, ok := ctx.Deadline(); ok {
		rest = min(rest, time.Until(deadline)/2)
	}
	if rest <= 0 {
		return nil
	}
	return backoff.Sleep(ctx, rest)
}

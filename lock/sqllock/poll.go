package sqllock

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/lock"
)

// pollsPerDiagnosis lets a waiter look for a blocking transaction about every 1.5 s.
const pollsPerDiagnosis = 8

// try makes the only attempt of TryAcquire.
func (c *Client) try(ctx context.Context, name string, ttl time.Duration) (*lock.Lease, error) {
	lease, err := c.attempt(ctx, name, ttl)
	if errors.Is(err, lock.ErrBusy) {
		c.warnIfBlocked(ctx, name, ttl)
	}
	return lease, err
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
	lease, err := c.attempt(ctx, name, ttl)
	for tries := 0; ; tries++ {
		busy := errors.Is(err, lock.ErrBusy)
		switch {
		case busy:
		case err == nil, ctx.Err() != nil, time.Since(failingSince) >= ttl:
			return lease, err
		default:
			c.warn("sqllock: cannot acquire a lock", name, err)
		}
		if err := retries.Wait(ctx, tries); err != nil {
			return nil, err
		}
		if err := c.budget.polls.enter(ctx); err != nil {
			return nil, err
		}
		if busy {
			failingSince = time.Now()
		}
		lease, err = c.attempt(ctx, name, ttl)
		if errors.Is(err, lock.ErrBusy) && tries%pollsPerDiagnosis == 0 {
			c.warnIfBlocked(ctx, name, ttl)
		}
		c.budget.polls.leave()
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

// warnIfBlocked logs a transaction that outlasts the lease of a name. Nothing else would show why the job runs nowhere.
func (c *Client) warnIfBlocked(ctx context.Context, name string, ttl time.Duration) {
	if !c.cfg.Log.Enabled(ctx, slog.LevelWarn) || c.budget.enterAttempt(ctx) != nil {
		return
	}
	defer c.budget.leaveAttempt()
	blocked, err := c.send(ctx, ttl, func(ctx context.Context, conn *sql.Conn) (bool, error) { return c.table.blocked(ctx, conn, name) })
	// The next attempt reports an error of the database.
	if err == nil && blocked && c.blockedNames.Due(name) {
		c.cfg.Log.Warn("sqllock: a lease has expired, but an open transaction blocks the lock; end that transaction, or see Check", "name", name)
	}
}

package leased

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/lock"
)

// Lead campaigns, and runs f while this process is the leader. If the leadership is lost, the context of f is cancelled
// with the cause [lock.ErrLost]. Lead then waits for f, ignores its result, and campaigns again. The token fences the
// writes of f.
//
// If f returns while this process is the leader, Lead resigns and returns the result of f. It also returns when ctx is
// done, and when the Client or its replica is closed. It retries while the cluster has no leader, or is overloaded or
// full.
func (c *Client) Lead(ctx context.Context, name string, value []byte, f func(ctx context.Context, token uint64) error) error {
	pauses := backoff.Policy{First: 10 * time.Millisecond, Longest: time.Second}
	var outage notice.Outages
	for failures := 0; ; failures++ {
		var result error
		ended := false
		err := lock.Do(ctx, candidacy{c, value}, name, lock.Options{}, func(ctx context.Context, token uint64) error {
			outage.End(name)
			failures, result = 0, f(ctx, token)
			ended = !errors.Is(context.Cause(ctx), lock.ErrLost)
			return nil
		})
		if ended {
			return result // a failed resignation costs the successor only the TTL
		}
		if err != nil && !retryable(err) {
			return err
		}
		if err != nil && ctx.Err() == nil {
			outage.Log(c.cfg.Log, name, "leased: a campaign has failed; trying again", "name", name, "err", err)
		}
		if err := pauses.Wait(ctx, failures); err != nil {
			return fmt.Errorf("leased: lead %s: %w", name, err)
		}
	}
}

// retryable reports whether a later campaign may succeed.
func retryable(err error) bool {
	for _, cause := range []error{
		lock.ErrLost, kv.ErrNoLease, kv.ErrFull, coterie.ErrNotLeader, coterie.ErrOverloaded, coterie.ErrNoQuorum, coterie.ErrUnknownOutcome,
	} {
		if errors.Is(err, cause) {
			return !errors.Is(err, coterie.ErrClosed)
		}
	}
	return false
}

// candidacy is the lock.Locker whose locks are leaderships.
type candidacy struct {
	*Client
	value []byte
}

func (c candidacy) Acquire(ctx context.Context, name string, _ lock.Options) (*lock.Lease, error) {
	l, err := c.Campaign(ctx, name, c.value)
	if err != nil {
		return nil, err
	}
	return l.Lease, nil
}

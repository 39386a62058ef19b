// Package backoff computes the pauses between the tries of an operation. The pauses double, and have jitter, so that
// nodes that failed together do not try again together.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Policy describes the pauses of one retry loop. The argument earlier of its methods counts the earlier pauses, so it
// is 0 for the first pause.
type Policy struct {
	First, Longest time.Duration // must not be negative
}

// Exact returns First, doubled for each earlier pause, and at most Longest. It is for a delay that is documented
// without jitter.
func (p Policy) Exact(earlier int) time.Duration {
	if earlier = max(earlier, 0); p.First <= p.Longest>>earlier {
		return p.First << earlier
	}
	return p.Longest
}

// Pause returns Exact, shortened at random by up to a half. A Core must not call it, because it uses the global
// source.
func (p Policy) Pause(earlier int) time.Duration {
	d := p.Exact(earlier)
	return d - rand.N(d/2+1)
}

// Wait sleeps for Pause, and returns the error of ctx. A Core must not call it.
func (p Policy) Wait(ctx context.Context, earlier int) error { return Sleep(ctx, p.Pause(earlier)) }

// Sleep waits until the duration has passed or ctx is done. It returns the error of ctx.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}

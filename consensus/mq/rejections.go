package mq

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// rejections remembers when the store last lacked the space for a batch, by the topic of its first message. Topics share the slots.
type rejections [64]atomic.Pointer[time.Time]

// wary is for how long a rejection makes the client ask first.
const wary = 10 * time.Second

func (r *rejections) slot(b *Batch) *atomic.Pointer[time.Time] {
	return &r[xxhash.Sum64String(b.Publish[0].Topic)%uint64(len(r))]
}

func (r *rejections) note(b *Batch) {
	if len(b.Publish) > 0 {
		r.slot(b).Store(new(time.Now()))
	}
}

func (r *rejections) recent(b *Batch) bool {
	if len(b.Publish) == 0 {
		return false
	}
	at := r.slot(b).Load()
	return at != nil && time.Since(*at) < wary
}

// lacksSpace reports whether the store, and not the replica, has rejected a change as too much.
func lacksSpace(err error) bool {
	rejected, ok := errors.AsType[*rejectedError](err)
	return ok && rejected.Is(coterie.ErrOverloaded)
}

// resultsKey marks the context of a Commit whose messages result from a delivery of an AtMostOnce queue. Its value names that
// queue. Such a Commit has no acknowledgement to show that it works the store off.
type resultsKey struct{}

// rehearse returns the rejection of a Commit for which the store lacks the space. It leaves all other errors to the command.
func (c *Client) rehearse(ctx context.Context, r *request) error {
	if source, ok := ctx.Value(resultsKey{}).(string); ok {
		if c.rules.Load() < secondRules {
			_, _ = c.standing(ctx) // without a response it stays a plain Commit
		}
		if c.rules.Load() >= secondRules {
			r.verb, r.name = verbResults, source
		}
	}
	query, err := c.prepare(ctx, r)
	if err != nil || len(query) > MaxBatchBytes {
		return err
	}
	if result, failed := c.replica.Read(ctx, query); failed == nil {
		if rejection := readResponse(result, nil); lacksSpace(rejection) {
			return rejection
		}
	}
	return nil
}

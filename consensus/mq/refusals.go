package mq

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// refusals remembers when the store last lacked the space for a batch, by the topic of its first message. Topics share the slots.
type refusals [64]atomic.Pointer[time.Time]

// wary is for how long a refusal makes the client ask first.
const wary = 10 * time.Second

func (r *refusals) slot(b *Batch) *atomic.Pointer[time.Time] {
	return &r[xxhash.Sum64String(b.Publish[0].Topic)%uint64(len(r))]
}

func (r *refusals) note(b *Batch) {
	if len(b.Publish) > 0 {
		r.slot(b).Store(new(time.Now()))
	}
}

func (r *refusals) recent(b *Batch) bool {
	if len(b.Publish) == 0 {
		return false
	}
	at := r.slot(b).Load()
	return at != nil && time.Since(*at) < wary
}

// lacksSpace reports whether the store, and not the replica, has refused a change as too much.
func lacksSpace(err error) bool {
	refused, ok := errors.AsType[*refusedError](err)
	return ok && refused.Is(coterie.ErrOverloaded)
}

// resultsKey marks the context of a Commit whose messages result from a delivery of an AtMostOnce queue. Its value names that
// queue. Such a Commit has no acknowledgement to show that it works the store off.
type resultsKey struct{}

// rehearse returns the refusal of a Commit for which the store lacks the space. It leaves all other errors to the command.
func (c *Client) rehearse(ctx context.Context, r *request) error {
	if source, ok := ctx.Value(resultsKey{}).(string); ok {
		if c.rules.Load() < secondRules {
			_, _ = c.standing(ctx) // without an answer it stays a plain Commit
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
		if refusal := readAnswer(result, nil); lacksSpace(refusal) {
			return refusal
		}
	}
	return nil
}

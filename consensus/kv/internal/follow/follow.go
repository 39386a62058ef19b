// Package follow keeps a reader up to date with a span of keys, through compactions and outages. The reader passes an
// attempt to [Repeat]. An attempt calls [Load] and then [Changes].
package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/backoff"
)

const (
	// patience is the time limit of one read, and the interval at which Changes confirms that the store answers.
	patience = 5 * time.Second
	minPause = 20 * time.Millisecond
	maxPause = time.Second
)

// ErrRestart ends an attempt that must begin again, although nothing has failed.
var ErrRestart = errors.New("follow: begin again")

// Repeat runs attempts, with growing pauses, until ctx ends. It reports their errors, except ErrRestart and
// kv.ErrCompacted.
func Repeat(ctx context.Context, attempt func(context.Context) error, report func(error)) {
	pauses := backoff.Policy{First: minPause, Longest: maxPause}
	for earlier := 0; ctx.Err() == nil; earlier++ {
		began := time.Now()
		err := attempt(ctx)
		restart := errors.Is(err, ErrRestart) || errors.Is(err, kv.ErrCompacted)
		if !restart && ctx.Err() == nil {
			report(err)
		}
		if restart || time.Since(began) > maxPause {
			earlier = 0
		}
		_ = pauses.Wait(ctx, earlier) // the loop checks ctx
	}
}

// Load returns all keys of a span, and the revision at which it read them.
func Load(ctx context.Context, c *kv.Client, span kv.Span) (all []kv.KV, revision uint64, err error) {
	for {
		limited, cancel := context.WithTimeout(ctx, patience)
		page, at, err := c.Range(limited, kv.Get{Span: span, Revision: revision})
		cancel()
		if err != nil {
			return nil, 0, fmt.Errorf("read the store: %w", err)
		}
		if all, revision = append(all, page.KVs...), at; !page.More {
			return all, revision, nil
		}
		span.From = kv.Key(all[len(all)-1].Key).To
	}
}

// Changes passes each change after a revision to the function change, until there is an error. A watch alone is silent
// during an outage, so a second goroutine asks the store at intervals. It calls confirm after each answer.
func Changes(ctx context.Context, c *kv.Client, span kv.Span, after uint64, change func(kv.Event), confirm func()) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		for event, err := range c.Watch(ctx, span, after+1) {
			if err != nil {
				return fmt.Errorf("watch the store: %w", err)
			}
			change(event)
		}
		return ErrRestart
	})
	group.Go(func() error { return monitor(ctx, c, after, confirm) })
	return group.Wait()
}

func monitor(ctx context.Context, c *kv.Client, revision uint64, confirm func()) error {
	for {
		select {
		case <-time.After(patience):
		case <-ctx.Done():
			return ctx.Err()
		}
		limited, cancel := context.WithTimeout(ctx, patience)
		status, err := c.Status(limited)
		cancel()
		switch {
		case err != nil:
			return fmt.Errorf("the store does not answer: %w", err)
		case status.Revision < revision: // it was restored from a backup
			return ErrRestart
		}
		revision = status.Revision
		confirm()
	}
}

// Next waits for the first change of a span after a revision. It returns ErrRestart, or the error of the watch.
func Next(ctx context.Context, c *kv.Client, span kv.Span, after uint64) error {
	for _, err := range c.Watch(ctx, span, after+1) {
		return cmp.Or(err, ErrRestart)
	}
	return ErrRestart
}

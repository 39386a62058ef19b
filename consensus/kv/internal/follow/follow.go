// Package follow keeps a reader up to date with a span of keys, through compactions, outages and a replaced store. The reader
// passes an attempt to [Follower.Repeat]. An attempt calls [Load] and then [Follower.Changes].
package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/backoff"
)

const (
	// timeout is the time limit of one read, and the interval at which Changes confirms that the store answers.
	timeout  = 5 * time.Second
	minPause = 20 * time.Millisecond
	maxPause = time.Second
)

// ErrRestart ends an attempt that must begin again, although nothing has failed.
var ErrRestart = errors.New("follow: begin again")

// Copy is all keys of a span at one revision.
type Copy struct {
	Keys     []kv.KV
	Revision uint64

	client *kv.Client
	span   kv.Span
}

// Load reads a span.
func Load(ctx context.Context, client *kv.Client, span kv.Span) (Copy, error) {
	c := Copy{client: client, span: span}
	for {
		limited, cancel := context.WithTimeout(ctx, timeout)
		page, at, err := client.Range(limited, kv.Get{Span: span, Revision: c.Revision})
		cancel()
		if err != nil {
			return Copy{}, fmt.Errorf("read the store: %w", err)
		}
		if c.Keys, c.Revision = append(c.Keys, page.KVs...), at; !page.More {
			return c, nil
		}
		span.From = kv.Key(c.Keys[len(c.Keys)-1].Key).To
	}
}

func (c Copy) watch(ctx context.Context) iter.Seq2[kv.Event, error] {
	return c.client.WatchAfter(ctx, c.span, c.Revision, c.Keys)
}

// Next waits for the first change after the Copy. It returns ErrRestart, or the error of the watch.
func (c Copy) Next(ctx context.Context) error {
	for _, err := range c.watch(ctx) {
		return cmp.Or(err, ErrRestart)
	}
	return ErrRestart
}

// Follower runs the attempts of one reader, one at a time, and logs why the reader must drop its state.
type Follower struct {
	Log *slog.Logger // required

	client  *kv.Client    // the client of the last call of Changes; nil if the store's history has ended since
	reached atomic.Uint64 // a revision that the client's store has had
}

// Repeat runs attempts, with growing pauses, until ctx is done. It reports their errors, except ErrRestart, kv.ErrReplaced and
// kv.ErrCompacted.
func (f *Follower) Repeat(ctx context.Context, attempt func(context.Context) error, report func(error)) {
	pauses := backoff.Policy{First: minPause, Longest: maxPause}
	for earlier := 0; ctx.Err() == nil; earlier++ {
		began := time.Now()
		err := attempt(ctx)
		restart := errors.Is(err, ErrRestart)
		if errors.Is(err, kv.ErrCompacted) { // kv.ErrReplaced is one too
			f.logBreak(err)
			f.client, restart = nil, true
		}
		if !restart && ctx.Err() == nil {
			report(err)
		}
		if restart || time.Since(began) > maxPause {
			earlier = 0
		}
		_ = pauses.Wait(ctx, earlier) // the loop checks ctx
	}
}

func (f *Follower) logBreak(reason error) {
	if errors.Is(reason, kv.ErrReplaced) {
		f.Log.Warn("kv: the store was replaced; reading it again", "reason", reason)
	} else {
		f.Log.Info("kv: the store was restored from a backup, or has compacted unseen revisions; reading it again", "reason", reason)
	}
}

// Changes passes each change after a Copy to the function change, until there is an error. A watch alone is silent during an
// outage, so a second goroutine asks the store at intervals. It calls confirm after each response.
func (f *Follower) Changes(ctx context.Context, c Copy, change func(kv.Event), confirm func()) error {
	group, ctx := errgroup.WithContext(ctx)
	client, before, watch := c.client, f.reached.Swap(c.Revision), c.watch(ctx)
	resumed := f.client == client
	f.client = client
	group.Go(func() error {
		for event, err := range watch {
			if err != nil {
				return fmt.Errorf("watch the store: %w", err)
			}
			f.reached.Store(event.Revision())
			change(event)
		}
		return ErrRestart
	})
	group.Go(func() error {
		if resumed {
			f.compare(ctx, before)
		}
		return f.monitor(ctx, confirm)
	})
	return group.Wait()
}

// compare logs a break in the history since the last attempt. A store is mostly replaced during an outage, when no watch runs.
func (f *Follower) compare(ctx context.Context, before uint64) {
	switch status, err := f.status(ctx); {
	case err != nil: // monitor reports an outage
	case status.Revision < before:
		f.logBreak(fmt.Errorf("%w: its revision went from %d to %d", kv.ErrReplaced, before, status.Revision))
	case status.Oldest > before:
		f.logBreak(&kv.CompactedError{Asked: before + 1, Oldest: status.Oldest})
	}
}

func (f *Follower) monitor(ctx context.Context, confirm func()) error {
	for {
		select {
		case <-time.After(timeout):
		case <-ctx.Done():
			return ctx.Err()
		}
		status, err := f.status(ctx)
		if err != nil {
			return fmt.Errorf("the store does not answer: %w", err)
		}
		if status.Revision > f.reached.Load() {
			f.reached.Store(status.Revision)
		}
		confirm()
	}
}

func (f *Follower) status(ctx context.Context) (kv.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return f.client.Status(ctx)
}

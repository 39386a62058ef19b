package stream

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

// Source returns the next events of a log, each with Value, Position and perhaps Logged. The Task keeps the slice.
// It calls each source from one goroutine. The call must return when ctx ends.
//
// An empty result says that the log has no further event now. Only that counts as silence, because a call that blocks may
// have lost its connection. The error [io.EOF] itself ends the source for ever, so wrap the errors of a connection.
// Any other error stops the Task. A source that has lost the events after the position must return an error.
type Source[T any] func(ctx context.Context, r Read) ([]Event[T], error)

// Read is a request to a Source.
type Read struct {
	After uint64        // the position of the last event that the Task has, or 0
	Max   int           // the most events to return
	Wait  time.Duration // the longest time to wait for the first event
}

// answer is the result of one read.
type answer[T any] struct {
	source int
	events []Event[T]
	err    error
	asked  time.Time     // the start of the read
	silent time.Duration // for an empty result, the silence that it proves
}

// ends is false for a wrapped io.EOF, which comes from a broken connection.
func (a answer[T]) ends() bool { return a.err == io.EOF } //nolint:errorlint // see above

// read passes the answers of one source to the runner.
func (r *runner[T]) read(ctx context.Context, source int, after uint64) {
	defer r.pace.set(source, never)
	for heard := time.Now(); ctx.Err() == nil; {
		a := answer[T]{source: source, asked: time.Now()}
		a.events, a.err = r.Sources[source](ctx, Read{after, r.Batch, r.Poll})
		var logged instant
		if n := len(a.events); n > 0 {
			after, logged, heard = a.events[n-1].Position, instantOf(a.events[n-1].Logged), time.Now()
		} else {
			a.silent, heard = max(a.asked.Sub(heard), 1), a.asked // the answer may be as old as the request
		}
		select {
		case r.answers <- a:
		case <-ctx.Done():
		}
		switch {
		case a.err != nil:
			return
		case logged != 0:
			r.pace.await(ctx, source, logged)
		default:
			r.pace.set(source, never)
		}
		if len(a.events) == 0 {
			_ = backoff.Sleep(ctx, r.Poll-time.Since(a.asked)) // the loop looks at ctx
		}
	}
}

// pace keeps the sources near each other in the time of their logs. Without it, a sparse source would run far ahead in a
// replay, and all of its windows would stay open.
type pace struct {
	mu     sync.Mutex
	logged []instant // for each source, the Logged of its last event; never if no source should wait for it
	moved  chan struct{}
}

const (
	maxLead  = 10 * time.Second // a source that is this far ahead waits
	maxStall = 2 * time.Second  // no source waits longer for one answer of another source
)

func (p *pace) set(source int, logged instant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.logged[source] = logged
	close(p.moved)
	p.moved = make(chan struct{})
}

func (p *pace) await(ctx context.Context, source int, logged instant) {
	p.set(source, logged)
	var stalled <-chan time.Time
	for before := never; ctx.Err() == nil; {
		p.mu.Lock()
		lowest, moved := slices.Min(p.logged), p.moved
		slowest := slices.Index(p.logged, lowest)
		p.mu.Unlock()
		if logged-lowest <= int64(maxLead) {
			return
		}
		if lowest != before {
			before, stalled = lowest, time.After(maxStall)
		}
		select {
		case <-moved:
		case <-ctx.Done():
		case <-stalled:
			p.set(slowest, never)
			before = never
		}
	}
}

package stream

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

// Source is a log, or one partition of a log.
type Source[T any] struct {
	// Name is saved with the position, and must be unique. A log that has begun again at position 1 is a new source.
	Name string
	// Read returns the next events, each with Value, Position and perhaps Logged. The Task keeps the slice.
	// It calls Read from one goroutine. The call must return when ctx ends.
	//
	// An empty result says that the log has no further event now. Only that counts as silence, because a call that blocks may
	// have lost its connection. Any error but ErrEnd stops the Task. If the log has lost the next event, Read must fail.
	Read func(ctx context.Context, r Read) ([]Event[T], error)
}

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
	silent time.Duration // for an empty result, the silence that it proves
}

func (a answer[T]) ends() bool { return errors.Is(a.err, ErrEnd) }

// read passes the answers of one source to the runner.
func (r *runner[T]) read(ctx context.Context, source int, after uint64) {
	defer r.pace.set(source, place{logged: never})
	var logged instant
	for heard, unpaced := time.Now(), 0; ctx.Err() == nil; {
		a, asked := answer[T]{source: source}, time.Now()
		r.pace.set(source, place{logged, asked})
		a.events, a.err = r.Sources[source].Read(ctx, Read{after, r.Batch, r.Poll})
		first := never
		if n := len(a.events); n > 0 {
			first, logged = cmp.Or(instantOf(a.events[0].Logged), never), cmp.Or(instantOf(a.events[n-1].Logged), never)
			after, heard, unpaced = a.events[n-1].Position, time.Now(), unpaced+n
		} else {
			a.silent, heard, logged = max(asked.Sub(heard), 1), asked, never // the answer may be as old as the request
		}
		if r.pace.set(source, place{logged: first}); first != never && unpaced > r.Batch && len(r.operators) > 0 {
			r.pace.await(ctx, first)
			unpaced = len(a.events)
		}
		select {
		case r.answers <- a:
		case <-ctx.Done():
		}
		if a.err != nil {
			return
		}
		if len(a.events) == 0 {
			_ = backoff.Sleep(ctx, r.Poll-time.Since(asked)) // the loop looks at ctx
		}
	}
}

// pace keeps the sources near each other in the time of their logs. Without it, a sparse source would run far ahead in a
// replay, and all of its windows would stay open.
type pace struct {
	mu     sync.Mutex
	places []place
	moved  chan struct{}
}

type place struct {
	logged instant   // the source has no further event before this time; never if no source should wait for it
	asked  time.Time // the start of the read that is in progress, or zero
}

const (
	maxLead  = 10 * time.Second // a source that is this far ahead waits
	maxStall = 2 * time.Second  // no source waits for a read that has taken so long
)

func (p *pace) set(source int, at place) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.places[source] = at
	close(p.moved)
	p.moved = make(chan struct{})
}

func (p *pace) await(ctx context.Context, logged instant) {
	lags := func(at place) bool {
		return logged-at.logged > int64(maxLead) && (at.asked.IsZero() || time.Since(at.asked) < maxStall)
	}
	for ctx.Err() == nil {
		p.mu.Lock()
		waits, moved := slices.ContainsFunc(p.places, lags), p.moved
		p.mu.Unlock()
		if !waits {
			return
		}
		select {
		case <-moved:
		case <-ctx.Done():
		case <-time.After(maxStall):
		}
	}
}

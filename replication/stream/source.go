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
	// It calls Read from one goroutine. The call must return when ctx is done.
	//
	// An empty result says that the log has no further event now. A call that blocks is no silence, because it may
	// have lost its connection. Any error but ErrEnd stops the Task. If the log has lost the next event, Read must fail.
	Read func(ctx context.Context, r Read) ([]Event[T], error)
}

// Read is a request to a Source.
type Read struct {
	After uint64        // the position of the last event that the Task has, or 0
	Max   int           // the most events to return
	Wait  time.Duration // the longest time to wait for the first event; 0 asks for a response at once
}

// response is the result of one read.
type response[T any] struct {
	source int
	events []Event[T]
	err    error
	asked  time.Time     // the start of the read
	silent time.Duration // for an empty result, the silence that it proves
}

func (a response[T]) ends() bool { return errors.Is(a.err, ErrEnd) }

// read passes the responses of one source to the runner.
func (r *runner[T]) read(ctx context.Context, source int, after uint64) {
	defer r.pace.set(source, place{logged: never})
	pass := func(a response[T]) {
		select {
		case r.responses <- a:
		case <-ctx.Done():
		}
	}
	var logged instant
	for heard, unpaced, wait := time.Now(), 0, time.Duration(0); ctx.Err() == nil; wait = r.Poll {
		a := response[T]{source: source, asked: time.Now()}
		r.pace.set(source, place{logged, a.asked})
		a.events, a.err = r.Sources[source].Read(ctx, Read{after, r.Batch, wait})
		n := len(a.events)
		if n == 0 {
			a.silent, heard, logged = max(a.asked.Sub(heard), 1), a.asked, never // the response may be as old as the request
			if pass(a); a.err != nil {
				return
			}
			r.pace.set(source, place{logged: never})
			_ = backoff.Sleep(ctx, wait-time.Since(a.asked)) // the loop looks at ctx
			continue
		}
		first := cmp.Or(instantOf(a.events[0].Logged), never)
		// The place must not advance before the operators have the next event. The other sources would run on across a gap in
		// this log, while this source still holds their windows open. The place 1 only says that the source has answered.
		r.pace.set(source, place{logged: min(max(logged, 1), first)})
		after, heard, logged = a.events[n-1].Position, time.Now(), cmp.Or(instantOf(a.events[n-1].Logged), never)
		switch unpaced += n; {
		case first == never || len(r.operators) == 0:
		case wait == 0: // the first answers tell the operators which sources are silent
			r.pace.await(ctx, int64(maxLead)+1)
		case unpaced > r.Batch:
			if waits, _ := r.pace.holds(first); waits { // one event tells the operators how far ahead this source is
				pass(response[T]{source: source, events: a.events[:1]})
				a.events = a.events[1:]
				r.pace.set(source, place{logged: first})
				r.pace.await(ctx, first)
			}
			unpaced = n
		}
		if pass(a); a.err != nil {
			return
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

// holds reports whether a source at this time must wait, and returns the channel of the next change.
func (p *pace) holds(logged instant) (bool, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.places, func(at place) bool {
		return logged-at.logged > int64(maxLead) && (at.asked.IsZero() || time.Since(at.asked) < maxStall)
	}), p.moved
}

func (p *pace) await(ctx context.Context, logged instant) {
	for ctx.Err() == nil {
		waits, moved := p.holds(logged)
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

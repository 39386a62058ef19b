// Package cleanup lets a Close or Shutdown return at its deadline, and finish its work in the background.
//
// [Await] and [Retry] differ in a context that is done before the call. Await then waits for the work. Retry returns at once.
package cleanup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
)

// Grace bounds the work that Retry does in the background.
const Grace = 5 * time.Second

// Await returns the error of work. If ctx is done during the call, Await returns an error that wraps the error of ctx, and
// work goes on in the background. A context that is done before the call, as by a signal, sets no limit.
//
// The function work must bound its own time, usually by [Detach]. The subject begins the error.
func Await(ctx context.Context, subject string, work func() error) error {
	if ctx.Err() != nil || isFinal(ctx) {
		return work()
	}
	done := make(chan error, 1)
	go func() { done <- work() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%s continues in the background: %w", subject, ctx.Err())
	}
}

// Retry returns the error of end(ctx). If that call fails and ctx is done, Retry repeats it in the background, until it succeeds,
// returns coterie.ErrClosed, or Grace has passed. So end must be idempotent, and must return when its context is done.
func Retry(ctx context.Context, end func(context.Context) error) error {
	err := end(ctx)
	if err != nil && ctx.Err() != nil && !isFinal(ctx) {
		ctx, cancel := Detach(context.WithValue(ctx, backgroundKey{}, true), Grace)
		go repeat(ctx, cancel, end, 0)
	}
	return err
}

// repeat makes one try, and leaves the pause before the next try to a timer. No caller can wait for this work, so no goroutine
// may stay after the user has closed the replica. A sleeping goroutine would make a test in package synctest panic at its end.
func repeat(ctx context.Context, cancel func(), end func(context.Context) error, failures int) {
	if ctx.Err() != nil {
		return
	}
	if err := end(ctx); err == nil || errors.Is(err, coterie.ErrClosed) {
		cancel()
		return
	}
	pause := backoff.Policy{First: 10 * time.Millisecond, Longest: time.Second}.Pause(failures)
	time.AfterFunc(pause, func() { repeat(ctx, cancel, end, failures+1) })
}

// InBackground reports whether [Retry] repeats the call that has this context. Such a call must not sleep for a retry of its own.
func InBackground(ctx context.Context) bool { return ctx.Value(backgroundKey{}) != nil }

// Detach returns a [Final] context that has the values of ctx, and is done after the limit. It outlives ctx, unless ctx is final.
func Detach(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if !isFinal(ctx) {
		ctx = Final(context.WithoutCancel(ctx))
	}
	return context.WithTimeout(ctx, limit)
}

// Final marks a context whose end also ends the cleanup. Nothing in this package outlives it, or a context derived from it.
//
// Suppose that a Close gives its parts one second, and promises to wait for its goroutines. Without the mark, each part would
// leave a goroutine behind after that second.
func Final(ctx context.Context) context.Context { return context.WithValue(ctx, finalKey{}, true) }

type (
	finalKey      struct{}
	backgroundKey struct{}
)

func isFinal(ctx context.Context) bool { return ctx.Value(finalKey{}) != nil }

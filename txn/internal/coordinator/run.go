// Package coordinator has the parts that the coordinators of the commit protocols share: the bound on open
// transactions, and the steps of Run.
package coordinator

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/waiting"
	"github.com/coterie-go/coterie/txn"
)

// Work does the user's part of a transaction. It calls abort if work fails or panics, or if ctx has ended afterwards.
func Work(ctx context.Context, id txn.ID, work func(context.Context, txn.ID) error, abort func(reason string)) (err error) {
	returned := false
	defer func() {
		if !returned {
			abort("the work failed")
		} else if err != nil {
			abort(err.Error())
		}
	}()
	err = cmp.Or(work(ctx, id), ctx.Err())
	returned = true
	return err
}

// Await waits for a response of the core. When ctx is done, it calls abort and waits on, for at most the time of grace.
// The error is coterie.ErrUnknownOutcome, joined with its causes.
func Await[V any](ctx context.Context, stopped <-chan struct{}, response <-chan V, grace time.Duration, abort func(reason string)) (V, error) {
	v, err := waiting.Await(ctx, stopped, response)
	if err != nil && ctx.Err() != nil {
		abort(ctx.Err().Error())
		longer, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
		defer cancel()
		v, err = waiting.Await(longer, stopped, response)
	}
	switch {
	case err == nil:
		return v, nil
	case errors.Is(err, coterie.ErrClosed):
		return v, errkind.Unknown(errors.Join(ctx.Err(), err))
	}
	return v, errors.Join(coterie.ErrUnknownOutcome, ctx.Err())
}

package waiting

import (
	"context"
	"errors"

	"github.com/coterie-go/coterie/internal/errkind"
)

// Saved is an event that a Node emits through its Core. The host closes it when the records of its batch are durable,
// and when the earlier events have been handled.
type Saved chan struct{}

// Host is the part of a host.Host that reports its end.
type Host interface {
	Done() <-chan struct{}
	Err() error
}

// Await returns nil when the records are durable. Otherwise a restart may or may not find them, so the error wraps
// coterie.ErrUnknownOutcome. It also wraps the error of ctx, or coterie.ErrClosed and the failure of the host.
func (s Saved) Await(ctx context.Context, host Host) error {
	if _, err := Await(ctx, host.Done(), s); err != nil {
		return errkind.Unknown(errors.Join(err, host.Err()))
	}
	return nil
}

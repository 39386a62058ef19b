// Package position holds the errors that package session shares with its stores, so that neither imports the other.
package position

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

// Package session exports and documents these errors.
var (
	ErrLost   = errors.New("session: the store cannot reach the position of the token")
	ErrBehind = errors.New("session: the replica is behind the token")
	ErrToken  = errors.New("session: malformed token")
)

// Await repeats try while its error is ErrBehind, with growing pauses that sum to at most timeout.
func Await(ctx context.Context, timeout time.Duration, try func() error) error {
	pauses := backoff.Policy{First: 100 * time.Microsecond, Longest: 20 * time.Millisecond}
	for earlier := 0; ; earlier++ {
		pause, err := pauses.Exact(earlier), try()
		if timeout -= pause; timeout < 0 || !errors.Is(err, ErrBehind) {
			return err
		}
		if backoff.Sleep(ctx, pause) != nil {
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
}

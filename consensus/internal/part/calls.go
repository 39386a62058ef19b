package part

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

var busyPauses = backoff.Policy{First: 2 * time.Millisecond, Longest: 100 * time.Millisecond}

// Turns runs membership changes in the order of their calls. Otherwise the retries for a dead node could starve all other joins.
type Turns chan struct{}

// NewTurns returns Turns in which no change runs.
func NewTurns() Turns { return make(Turns, 1) }

// Run waits for its turn, and repeats a change while it returns the error busy. If ctx is done in a wait, it returns both errors.
func (t Turns) Run(ctx context.Context, busy error, change func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if t != nil { // a user may have built the Node around a Driver
		select {
		case t <- struct{}{}:
			defer func() { <-t }()
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", busy, ctx.Err())
		}
	}
	for try := 0; ; try++ {
		err := change()
		if !errors.Is(err, busy) {
			return err
		}
		if ended := busyPauses.Wait(ctx, try); ended != nil {
			return fmt.Errorf("%w: %w", err, ended)
		}
	}
}

package quorum

import (
	"context"
	"errors"
	"fmt"
)

// ErrTooLarge is returned by an analysis that would take more than a few seconds. Search has no such limit: it
// continues as long as its context allows.
var ErrTooLarge = errors.New("quorum: system too large to analyse")

// effort limits an analysis. Its unit is a simple step of a few nanoseconds.
type effort struct {
	ctx  context.Context // nil is none
	left int64
}

// defaultEffort is the effort of an analysis without a context: a few seconds.
const defaultEffort = 1 << 33

func limited() *effort { return &effort{left: defaultEffort} }

// spend returns an error if the effort is used up, or the context is done.
func (e *effort) spend(steps int) error {
	if e.ctx != nil {
		if err := e.ctx.Err(); err != nil {
			return fmt.Errorf("quorum: analysis: %w", err)
		}
		return nil
	}
	if e.left -= int64(steps); e.left < 0 {
		return ErrTooLarge
	}
	return nil
}

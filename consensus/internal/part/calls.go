package part

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

var busyPauses = backoff.Policy{First: 2 * time.Millisecond, Longest: 100 * time.Millisecond}

// WhileBusy repeats a change of members while it returns the error busy. If ctx ends between two tries, it returns both errors.
func WhileBusy(ctx context.Context, busy error, change func() error) error {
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

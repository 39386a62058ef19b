// Package lockload holds the shared benchmark work of the locks.
package lockload

import (
	"context"

	"github.com/coterie-go/coterie/lock"
)

// Lock acquires and releases the lock "name".
func Lock(ctx context.Context, locker lock.Locker) error {
	lease, err := locker.Acquire(ctx, "name", lock.Options{})
	if err != nil {
		return err
	}
	return lease.Release(ctx)
}

package lock

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Locker grants leases on named locks. Every method is safe for concurrent use, even for the same name. Each successful
// call gets its own Lease, so two goroutines of one process exclude each other as two machines do.
type Locker interface {
	// Acquire waits until the lock is free and returns its lease. If ctx is done first, the error is ctx.Err(), and the
	// caller does not hold the lock and will not get it later. Other errors: an error from Options.Validate;
	// errors.ErrUnsupported for options that this Locker does not support; coterie.ErrClosed.
	Acquire(ctx context.Context, name string, o Options) (*Lease, error)
	// TryAcquire is like Acquire, but returns ErrBusy instead of waiting for other holders. It still waits for the network,
	// as long as ctx allows.
	TryAcquire(ctx context.Context, name string, o Options) (*Lease, error)
}

// Mode selects an exclusive (write) lock or a shared (read) lock.
type Mode uint8

// The modes of a lock.
const (
	Exclusive Mode = iota // one holder at a time, or up to Options.Limit holders
	Shared                // any number of shared holders, but no exclusive holder
)

// String returns "exclusive" or "shared".
func (m Mode) String() string {
	switch m {
	case Exclusive:
		return "exclusive"
	case Shared:
		return "shared"
	}
	return fmt.Sprintf("mode(%d)", uint8(m))
}

// Options configure one acquisition. The zero value is an exclusive lock with the Locker's default TTL.
type Options struct {
	TTL   time.Duration // how long the lock lasts without renewal; default set by the Locker; ignored if locks never expire
	Mode  Mode          // default Exclusive
	Limit int           // the maximum number of holders (a semaphore); must be equal for all users of a name; default 1
}

// Validate returns an error for options that no Locker accepts.
func (o Options) Validate() error {
	var errs []error
	if o.TTL < 0 {
		errs = append(errs, fmt.Errorf("lock: Options.TTL %v is negative", o.TTL))
	}
	if o.Mode > Shared {
		errs = append(errs, fmt.Errorf("lock: Options.Mode is unknown: %v", o.Mode))
	}
	if o.Limit < 0 {
		errs = append(errs, fmt.Errorf("lock: Options.Limit %d is negative", o.Limit))
	}
	if o.Mode == Shared && o.Limit > 1 {
		errs = append(errs, fmt.Errorf("lock: Options.Limit %d is not allowed for a shared lock", o.Limit))
	}
	return errors.Join(errs...)
}

// Lock errors. They are returned wrapped: test with [errors.Is].
var (
	// ErrBusy is returned by TryAcquire when others hold the lock. Nothing was changed.
	ErrBusy = errors.New("lock: busy")
	// ErrLost is returned by a Lease that is lost, or may be lost, although it was not released. Since then another
	// holder may have acted at the same time, unless a Fence guarded the resource.
	ErrLost = errors.New("lock: lost")
	// ErrReleased is returned by Lease.Err after the lease was released.
	ErrReleased = errors.New("lock: released")
	// ErrStale is returned by a Fence for a token lower than one it has seen. Nothing was changed. A *StaleError has
	// the tokens. The Check method of lock/sqllock also returns ErrStale, but without a *StaleError.
	ErrStale = errors.New("lock: stale token")
)

// Do acquires the lock, runs f and releases the lock. The context of f is cancelled, with [ErrLost] as its cause, as soon
// as the lease may be lost. The function f should then return. It should pass the token to every resource that it writes
// to.
//
// Do returns the error from f, joined with ErrLost if the lease was lost before f returned, and with the error from
// [Lease.Release]. Do waits up to 5 seconds for the release, even if ctx is done.
func Do(ctx context.Context, l Locker, name string, o Options, f func(ctx context.Context, token uint64) error) error {
	lease, err := l.Acquire(ctx, name, o)
	if err != nil {
		return err
	}
	inner, cancel := context.WithCancelCause(ctx)
	lease.onLost(func() { cancel(fmt.Errorf("%w: %s", ErrLost, name)) })
	release := func() error {
		cancel(nil)
		// The lock is released even if ctx is done, because others wait for it.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancel()
		return lease.Release(ctx)
	}
	panicked := true
	defer func() {
		if panicked {
			_ = release() // the panic is more important than this error
		}
	}()
	err = f(inner, lease.Token())
	panicked = false
	return errors.Join(err, release())
}

// releaseTimeout is how long Do waits for the response to its release.
const releaseTimeout = 5 * time.Second

package lock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/deadline"
)

// Lease is an acquired lock. The holder has the lock until it calls [Lease.Release], or until the channel from
// [Lease.Lost] is closed. All methods are safe for concurrent use.
type Lease struct {
	cfg  LeaseConfig
	lost chan struct{}

	mu       sync.Mutex // guards the fields below
	state    state
	expires  time.Time
	timer    *time.Timer // nil if the lease does not end by time
	watching []func()    // called once when it is lost

	releasing chan struct{} // a semaphore that is held while cfg.Release runs; guards the fields below
	released  bool          // cfg.Release has returned its final result
	response  error
}

type state uint8

const (
	held state = iota
	lost
	givenBack
)

// LeaseConfig describes a new Lease. Only implementations of [Locker] need it.
type LeaseConfig struct {
	Name  string
	Token uint64 // larger than the token of every earlier holder of the name
	// Expires is the time at which the holder must treat the lock as lost, by its own clocks. The lease ends
	// when the monotonic or the wall clock reaches it, because the monotonic clock stands still while a
	// machine is suspended. Compute it from the moment at which the successful request (to acquire or to
	// renew) was sent: add the TTL and subtract a bound on the difference of the clocks. Zero means never.
	Expires time.Time
	// Release releases the lock at the service. A Lease calls it once, and again after an error other than
	// ErrLost, but never concurrently. It is also called for a lost Lease, to remove the remaining state. It
	// returns ErrLost if the lock was already lost. Required.
	Release func(ctx context.Context) error
}

// NewLease returns a held Lease. It is for implementations of [Locker]. It panics if cfg.Release is nil.
func NewLease(cfg LeaseConfig) *Lease {
	if cfg.Release == nil {
		panic("lock: LeaseConfig.Release is required")
	}
	l := &Lease{cfg: cfg, lost: make(chan struct{}), releasing: make(chan struct{}, 1), expires: cfg.Expires}
	if !cfg.Expires.IsZero() {
		l.mu.Lock() // the timer may fire before it is assigned
		defer l.mu.Unlock()
		l.timer = time.AfterFunc(deadline.Wait(time.Now(), cfg.Expires), l.expire)
	}
	return l
}

// Name returns the name of the lock.
func (l *Lease) Name() string { return l.cfg.Name }

// Token returns the fencing token, which is larger than every earlier holder's token for this name. Send it with every
// write, so that a Fence at the resource can check it.
func (l *Lease) Token() uint64 { return l.cfg.Token }

// Lost returns a channel that is closed when the lock may be lost. Either a server reported the loss, or the lease
// expired by the holder's own clock, which needs no response from a server. Release does not close the channel. A paused
// process sees it closed within one second of resuming: see "Guarantees" in the package comment.
func (l *Lease) Lost() <-chan struct{} { return l.lost }

// Err returns nil while the lock is held, ErrLost when it may be lost and ErrReleased after Release. It reads the clock
// itself, and so is correct at the moment of the call even if a pause delayed Lost.
func (l *Lease) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checkExpiry()
	switch l.state {
	case lost:
		return l.fault(ErrLost)
	case givenBack:
		return l.fault(ErrReleased)
	case held:
	}
	return nil
}

// Expires returns the time until which the lock is held without further renewal. Zero means forever.
func (l *Lease) Expires() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.expires
}

// Release releases the lock. It returns [ErrLost] if the lock was already lost, even if only the servers know that. Once
// Release has returned a final result, later calls return the same result.
//
// The lock is released even if ctx is done before or during the call. Release then returns the context's error and
// continues in the background, until the lease would have expired. After any other error the lock may be held until it
// expires, and Release may be called again. In any case the caller no longer holds the lock.
func (l *Lease) Release(ctx context.Context) error {
	l.mu.Lock()
	l.checkExpiry()
	wasLost := l.state == lost
	if l.state == held {
		l.state = givenBack
		if l.timer != nil {
			l.timer.Stop()
		}
		l.watching = nil
	}
	l.mu.Unlock()
	if ctx.Err() == nil {
		select {
		case l.releasing <- struct{}{}:
			answered, err := l.release(ctx, wasLost)
			if answered || ctx.Err() == nil {
				return err
			}
		case <-ctx.Done():
		}
	}
	go l.releaseLater(context.WithoutCancel(ctx), wasLost)
	return fmt.Errorf("lock: release %s: %w", l.cfg.Name, ctx.Err())
}

// releaseLater releases the lock for a caller that does not wait. An expired lease needs no release.
func (l *Lease) releaseLater(ctx context.Context, wasLost bool) {
	if expires := l.Expires(); !expires.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(time.Until(expires), releaseTimeout))
		defer cancel()
	}
	l.releasing <- struct{}{}
	_, _ = l.release(ctx, wasLost)
}

// release asks for the release unless that was answered. The caller has put a token into releasing, which release takes out.
func (l *Lease) release(ctx context.Context, wasLost bool) (answered bool, err error) {
	defer func() { <-l.releasing }()
	if !l.released {
		err := l.cfg.Release(ctx)
		if err != nil && !errors.Is(err, ErrLost) && !wasLost {
			return false, fmt.Errorf("lock: release %s: %w", l.cfg.Name, err)
		}
		l.released, l.response = true, err
		if wasLost {
			l.response = l.fault(ErrLost)
		}
	}
	return true, l.response
}

// Extend postpones the expiry after a renewal, and reports whether the lease is still held. An expired lease stays lost,
// even if a late response renews it. Extend is for implementations of [Locker].
func (l *Lease) Extend(expires time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checkExpiry()
	if l.state != held {
		return false
	}
	if l.timer != nil && expires.After(l.expires) {
		l.expires = expires
		l.timer.Reset(deadline.Wait(time.Now(), expires))
	}
	return true
}

// Lose marks the lease as lost. It is for implementations of [Locker].
func (l *Lease) Lose() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lose()
}

// expire is the timer's callback. The lease may have been extended meanwhile. The timer stands still while the machine is
// suspended, so expire checks the clocks periodically.
func (l *Lease) expire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checkExpiry()
	if l.state == held {
		l.timer.Reset(deadline.Wait(time.Now(), l.expires))
	}
}

// checkExpiry marks the lease as lost if it has expired. The caller holds mu.
func (l *Lease) checkExpiry() {
	if !l.expires.IsZero() && deadline.Passed(time.Now(), l.expires) {
		l.lose()
	}
}

func (l *Lease) lose() {
	if l.state != held {
		return
	}
	l.state = lost
	if l.timer != nil {
		l.timer.Stop()
	}
	close(l.lost)
	for _, f := range l.watching {
		f()
	}
	l.watching = nil
}

// onLost calls f once when the lease is lost, at once if it is. f must not block or call the Lease.
func (l *Lease) onLost(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state == lost {
		f()
		return
	}
	l.watching = append(l.watching, f)
}

func (l *Lease) fault(err error) error {
	return fmt.Errorf("%w: %s, token %d", err, l.cfg.Name, l.cfg.Token)
}

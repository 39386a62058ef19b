package registry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/notice"
)

// The pauses between failed writes double within these bounds.
const (
	minBackoff   = 20 * time.Millisecond
	maxBackoff   = 2 * time.Second
	writeTimeout = 5 * time.Second
)

// Registration is a registered instance. If its entry is lost, it registers again by itself, with backoff. It is safe for
// concurrent use.
type Registration struct {
	registrar *Registrar
	entry     Entry
	checker   *checker // nil without a Check
	check     Check    // as Register got it
	log       *slog.Logger
	stop      context.CancelFunc
	warnings  notice.Limiter

	done       chan struct{} // closed when the next three fields are set
	err        error
	goodbyeErr error
	endedAt    time.Time

	mu        sync.Mutex // guards the fields below
	instance  Instance
	interrupt context.CancelFunc // ends the current Entry.Wait
	updates   []*update          // wait for the goroutine of keep, the oldest first
}

// Instance returns a copy of the instance with its defaults, its Check and its current health. You may pass it to Register,
// to return after ErrRemoved. To change a registered instance, use [Registration.Update].
// Clear the field Check to register the instance without its check.
func (r *Registration) Instance() Instance {
	in := r.stored()
	in.Attributes = maps.Clone(in.Attributes)
	if r.checker != nil {
		in.Check = new(r.check)
		in.Check.inherited = true
	}
	return in
}

// stored returns the instance as its entry must have it.
func (r *Registration) stored() Instance {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.instance
}

// Done is closed when the registration has ended.
func (r *Registration) Done() <-chan struct{} { return r.done }

// Err returns nil until Done is closed. Then it returns ErrRemoved or coterie.ErrClosed.
func (r *Registration) Err() error {
	select {
	case <-r.done:
		return r.err
	default:
		return nil
	}
}

// Close says goodbye, then waits for Options.Drain. Shut the server down afterwards. If ctx is done first, or the registry
// does not answer for 5 s, Close returns an error. The goodbye then continues in the background until the registry is
// closed. Closing twice is harmless.
func (r *Registration) Close(ctx context.Context) error {
	r.stop()
	limited, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	select {
	case <-r.done:
	case <-limited.Done():
		if r.Err() == nil {
			return fmt.Errorf("registry: the goodbye continues in the background: %w", limited.Err())
		}
	}
	if left := r.registrar.options.Drain - time.Since(r.endedAt); left > 0 && backoff.Sleep(ctx, left) != nil {
		return ctx.Err()
	}
	return r.goodbyeErr
}

// keep writes the entry again after each loss, update and change of health. It returns why the registration ends.
func (r *Registration) keep(ctx context.Context) error {
	written := r.stored()
	if r.checker != nil {
		r.registrar.wg.Go(func() { r.checker.run(ctx, r.setHealth) })
	}
	for {
		r.await(ctx, written)
		if u := r.nextUpdate(); u != nil {
			var err error
			if written, err = r.apply(ctx, u); err == nil {
				continue
			}
		}
		if backoff.Sleep(ctx, rand.N(minBackoff)) != nil { // many instances lose their entries at the same moment
			return errClosed
		}
		err := r.retry(ctx, func(ctx context.Context) error {
			written = r.stored()
			return r.entry.Write(ctx, written)
		})
		if err != nil {
			return err
		}
		r.registrar.rewrites.Add(1)
		r.log.Info("registry: instance registered again", "healthy", !written.Unhealthy)
	}
}

// await returns when the entry may differ from the instance.
func (r *Registration) await(ctx context.Context, written Instance) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.mu.Lock()
	r.interrupt = cancel
	current := r.instance.Unhealthy == written.Unhealthy && len(r.updates) == 0
	r.mu.Unlock()
	if current {
		r.entry.Wait(ctx)
	}
}

func (r *Registration) setHealth(failure error) {
	if failure != nil && r.warnings.Due("check") {
		r.log.Warn("registry: instance fails its check", "error", failure)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.instance.Unhealthy = failure != nil
	if r.interrupt != nil {
		r.interrupt()
	}
}

// retry repeats a write until it succeeds, can never succeed, or ctx is done.
func (r *Registration) retry(ctx context.Context, write func(context.Context) error) error {
	pauses := backoff.Policy{First: minBackoff, Longest: maxBackoff}
	var outage notice.Outages
	for failures := 0; ; failures++ {
		limited, cancel := context.WithTimeout(ctx, writeTimeout)
		err := write(limited)
		cancel()
		if err == nil || errors.Is(err, ErrRemoved) || errors.Is(err, errClosed) {
			return err
		}
		r.registrar.writeErrors.Add(1)
		if ctx.Err() == nil {
			outage.Log(r.log, "", "registry: cannot write the instance; trying again", "error", err)
		}
		if pauses.Wait(ctx, failures) != nil {
			return fmt.Errorf("registry: %w, after: %w", coterie.ErrClosed, err)
		}
	}
}

// finish deletes the entry and ends the registration.
func (r *Registration) finish(reason error) {
	defer r.registrar.wg.Done()
	r.stop()
	r.goodbyeErr = r.retry(r.registrar.running, r.entry.Delete)
	r.err, r.endedAt = reason, time.Now()
	r.registrar.registered.Add(-1)
	r.log.Info("registry: registration ended", "reason", reason)
	close(r.done)
}

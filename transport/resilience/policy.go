package resilience

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/errkind"
)

// RetryConfig configures a Retry. The zero value is ready to use.
type RetryConfig struct {
	MaxTries   int           // the first included; default 3
	MinBackoff time.Duration // the first pause, doubling; default 10 ms
	// MaxBackoff is the longest pause. Each pause is shortened at random by up to a half. Default 1 s, or
	// MinBackoff if that is longer.
	MaxBackoff time.Duration
	// Budget is the average number of retries for each call. It is over 0, and at most 10. The first 10
	// retries are free. Default 0.2.
	Budget float64
	// If reports whether to try again. By default only coterie.ErrOverloaded is retried, which means that
	// nothing was done.
	If func(error) bool
}

// Retry repeats failed calls within a budget. When every call fails, the retries add at most Budget times the load.
type Retry struct {
	cfg RetryConfig

	mu       sync.Mutex // guards the fields below
	tokens   float64
	counters RetryMetrics
}

const maxTokens = 100

// NewRetry makes a Retry.
func NewRetry(cfg RetryConfig) (*Retry, error) {
	cfg.MaxTries = cmp.Or(cfg.MaxTries, 3)
	cfg.MinBackoff = cmp.Or(cfg.MinBackoff, 10*time.Millisecond)
	cfg.MaxBackoff = cmp.Or(cfg.MaxBackoff, max(time.Second, cfg.MinBackoff))
	cfg.Budget = cmp.Or(cfg.Budget, 0.2)
	if cfg.If == nil {
		cfg.If = func(err error) bool { return errors.Is(err, coterie.ErrOverloaded) }
	}
	err := validate("RetryConfig", []field{
		{"MaxTries", float64(cfg.MaxTries), 1, 1e9}, {"MinBackoff", float64(cfg.MinBackoff), 0, math.MaxInt64 / 4},
		{"MaxBackoff", float64(cfg.MaxBackoff), float64(cfg.MinBackoff), math.MaxInt64 / 4},
		{"Budget", cfg.Budget, math.SmallestNonzeroFloat64, 10},
	})
	if err != nil {
		return nil, err
	}
	return &Retry{cfg: cfg, tokens: 10}, nil
}

// Do calls fn until fn succeeds or fails for good, or until the tries, the budget or ctx are used up. Then it returns
// the last error. If an earlier try has failed with coterie.ErrUnknownOutcome, that error replaces a rejection such as [ErrOpen].
func (r *Retry) Do(ctx context.Context, fn func(context.Context) error) error {
	r.earn()
	err := fn(ctx)
	unknown := false
	pauses := backoff.Policy{First: r.cfg.MinBackoff, Longest: r.cfg.MaxBackoff}
	for tries := 1; err != nil && tries < r.cfg.MaxTries; tries++ {
		unknown = unknown || errors.Is(err, coterie.ErrUnknownOutcome)
		if !r.cfg.If(err) || ctx.Err() != nil || !r.spend() {
			break
		}
		if ended := pauses.Wait(ctx, tries-1); ended != nil {
			err = fmt.Errorf("%w, after: %w", ended, err)
			break
		}
		err = fn(ctx)
	}
	if unknown && errkind.IsRejection(err) {
		return errkind.Unknown(err)
	}
	return err
}

func (r *Retry) earn() {
	r.mu.Lock()
	r.tokens = min(r.tokens+r.cfg.Budget, maxTokens)
	r.mu.Unlock()
}

func (r *Retry) spend() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tokens < 1 {
		r.counters.OverBudget++
		return false
	}
	r.tokens--
	r.counters.Retries++
	return true
}

// Policy puts its non-nil parts around a function: Limiter, then Bulkhead, then Retry, and around each try Concurrency,
// Breaker and Timeout. The zero value adds nothing. A Policy may be copied; the copies share the parts.
type Policy struct {
	Limiter     Limiter
	Bulkhead    *Bulkhead
	Retry       *Retry
	Concurrency *AdaptiveLimit
	Breaker     *Breaker
	Timeout     time.Duration
}

// Do calls fn under the policy and returns its error. If a part of the policy rejected the call, the error is
// ErrLimited, ErrFull, ErrOpen or ctx.Err(). It allocates nothing if fn succeeds at once and there is no Timeout.
func (p *Policy) Do(ctx context.Context, fn func(context.Context) error) error {
	if p.Limiter != nil && !p.Limiter.Allow() {
		return ErrLimited
	}
	if p.Bulkhead != nil {
		if err := p.Bulkhead.Acquire(ctx); err != nil {
			return err
		}
		defer p.Bulkhead.Release()
	}
	err := p.try(ctx, fn)
	if p.Retry == nil {
		return err
	}
	if err == nil {
		p.Retry.earn()
		return nil
	}
	// The first try is made. A closure for every call would cost an allocation where nothing fails.
	return p.Retry.after(ctx, err, func(ctx context.Context) error { return p.try(ctx, fn) })
}

// after is Do when the first call has failed.
func (r *Retry) after(ctx context.Context, first error, fn func(context.Context) error) error {
	made := false
	return r.Do(ctx, func(ctx context.Context) error {
		if !made {
			made = true
			return first
		}
		return fn(ctx)
	})
}

// try makes one try. If fn panics, try still returns the slots that it took.
func (p *Policy) try(ctx context.Context, fn func(context.Context) error) (err error) {
	panicked := true
	var slot Slot
	if p.Concurrency != nil {
		if slot, err = p.Concurrency.Acquire(); err != nil {
			return err
		}
	}
	var pass Pass
	if p.Breaker != nil {
		if pass, err = p.Breaker.Allow(); err != nil {
			if p.Concurrency != nil {
				slot.Release(context.Canceled) // which tells nothing of the peer
			}
			return err
		}
	}
	defer func() {
		result := err
		if panicked {
			result = errPanicked
		}
		if p.Concurrency != nil {
			defer slot.Release(result) // IsFailure may panic
		}
		if p.Breaker != nil {
			pass.Done(result)
		}
	}()
	if p.Timeout > 0 {
		limited, cancel := context.WithTimeout(ctx, p.Timeout)
		defer cancel()
		ctx = limited
	}
	err = fn(ctx)
	panicked = false
	return err
}

var errPanicked = errors.New("resilience: the function panicked")

// Call calls fn under the policy, like [Policy.Do], and returns the value and the error of fn.
func Call[T any](ctx context.Context, p *Policy, fn func(context.Context) (T, error)) (value T, err error) {
	err = p.Do(ctx, func(ctx context.Context) (err error) {
		value, err = fn(ctx)
		return err
	})
	return value, err
}

// Timeout calls fn with a context that is cancelled after d, and returns the results of fn. fn must return when its context
// is done.
func Timeout[T any](ctx context.Context, d time.Duration, fn func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return fn(ctx)
}

// Fallback calls fn. If fn fails, Fallback passes the error to instead and returns the results of instead: an older
// value, a default, another source.
func Fallback[T any](ctx context.Context, fn func(context.Context) (T, error), instead func(context.Context, error) (T, error)) (T, error) {
	value, err := fn(ctx)
	if err != nil {
		return instead(ctx, err)
	}
	return value, nil
}

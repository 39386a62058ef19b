package resilience

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// State is the state of a Breaker.
type State uint32

// The states of a Breaker.
const (
	Closed   State = iota // calls go through, and their failures are counted
	Open                  // calls are rejected
	HalfOpen              // a few calls go through, to see whether the peer has recovered
)

// String returns "closed", "open" or "half-open".
func (s State) String() string {
	switch s {
	case Closed:
		return "closed"
	case Open:
		return "open"
	case HalfOpen:
		return "half-open"
	}
	return fmt.Sprintf("state(%d)", uint32(s))
}

// BreakerConfig configures a Breaker. The zero value is ready to use.
type BreakerConfig struct {
	Window   time.Duration // over which failures are counted, in steps of a tenth; default 10 s
	MinCalls int           // the breaker stays closed with fewer calls within Window; default 20
	// FailureRate is the share of failed calls within Window that opens the breaker. It is over 0, and at
	// most 1. Default 0.5.
	FailureRate float64
	OpenFor     time.Duration    // the time until an open breaker is half-open; default 5 s
	Probes      int              // calls let through when half-open, all of which must succeed; default 1
	IsFailure   func(error) bool // default: any error but context.Canceled, with which the caller gave up
	Now         func() time.Time // default time.Now
}

// slices is how many parts a window has: a tenth of it is forgotten at a time.
const slices = 10

// Breaker stops calls to a failing peer: the calls fail at once, and the peer can recover. Use one for each peer, by a
// [PerKey].
//
// Invariants:
//
//   - A Breaker opens only when a probe has failed, or when the share of failures has reached FailureRate and at least
//     MinCalls ended within Window.
//   - While it is open, no call passes for OpenFor.
//   - While it is half-open, it lets Probes calls pass. A probe without a result after OpenFor is replaced.
//     Its success still counts, so calls may take longer than OpenFor. Its failure does not open the breaker.
//   - A call that began in an earlier state changes nothing.
type Breaker struct {
	cfg   BreakerConfig
	clock stopwatch
	slice time.Duration

	// word holds the generation, which grows with each change of state, and in its two lowest bits the state. Calls of
	// a closed breaker read it without a lock.
	word atomic.Uint64

	mu          sync.Mutex // guards the fields below, and changes of word
	counts      [slices]struct{ calls, failures int }
	calls       int           // sum of counts
	failures    int           // sum of counts
	current     int64         // the number of the slice that counts the current calls
	since       time.Duration // when the state began; in the half-open state, when the newest probe began
	passed      int           // probes that have begun and were not given up
	good        int           // probes that succeeded
	lateGood    int           // replaced probes that succeeded
	oldestProbe uint64        // in the half-open state, the word of the oldest replaced probes that count

	opened, rejected uint64
}

// NewBreaker makes a Breaker, which is closed.
func NewBreaker(cfg BreakerConfig) (*Breaker, error) {
	cfg.Window = cmp.Or(cfg.Window, 10*time.Second)
	cfg.MinCalls = cmp.Or(cfg.MinCalls, 20)
	cfg.FailureRate = cmp.Or(cfg.FailureRate, 0.5)
	cfg.OpenFor = cmp.Or(cfg.OpenFor, 5*time.Second)
	cfg.Probes = cmp.Or(cfg.Probes, 1)
	if cfg.IsFailure == nil {
		cfg.IsFailure = isFailure
	}
	err := validate("BreakerConfig", []field{
		{"Window", float64(cfg.Window), slices, math.MaxInt64 / 4}, {"MinCalls", float64(cfg.MinCalls), 1, 1e9},
		{"FailureRate", cfg.FailureRate, math.SmallestNonzeroFloat64, 1},
		{"OpenFor", float64(cfg.OpenFor), 1, math.MaxInt64 / 4}, {"Probes", float64(cfg.Probes), 1, 1e9},
	})
	if err != nil {
		return nil, err
	}
	return &Breaker{cfg: cfg, clock: newStopwatch(cfg.Now), slice: cfg.Window / slices}, nil
}

func isFailure(err error) bool { return err != nil && !errors.Is(err, context.Canceled) }

// Pass is the permission to make one call.
type Pass struct {
	breaker *Breaker
	word    uint64
}

// State returns the current state. An open breaker stays open until the first call of Allow after OpenFor.
func (b *Breaker) State() State { return State(b.word.Load() & 3) }

// Allow permits a call, or returns ErrOpen. The caller must call Done of the Pass.
func (b *Breaker) Allow() (Pass, error) {
	word := b.word.Load()
	if State(word&3) == Closed {
		return Pass{b, word}, nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	word = b.word.Load()
	now := b.clock.elapsed()
	late := now-b.since >= b.cfg.OpenFor
	switch State(word & 3) {
	case Closed:
		return Pass{b, word}, nil
	case Open:
		if !late {
			b.rejected++
			return Pass{}, ErrOpen
		}
		word = b.become(HalfOpen, now)
		b.oldestProbe = word
		b.lateGood = 0
	case HalfOpen:
		if b.passed >= b.cfg.Probes {
			if !late {
				b.rejected++
				return Pass{}, ErrOpen
			}
			word = b.become(HalfOpen, now) // no probe has reported back, so new probes take their place
		}
	}
	b.passed++
	b.since = now
	return Pass{b, word}, nil
}

// become changes the state, and returns the new word.
func (b *Breaker) become(s State, now time.Duration) uint64 {
	word := (b.word.Load()>>2+1)<<2 | uint64(s)
	b.word.Store(word)
	if s == Open {
		b.opened++
	}
	b.since, b.passed, b.good = now, 0, 0
	b.counts = [slices]struct{ calls, failures int }{}
	b.calls, b.failures = 0, 0
	return word
}

// Done reports the result of the call. A call that its caller cancelled (context.Canceled) counts as a failure only if
// IsFailure says so. Otherwise it does not count, because it says nothing about the peer, and another probe may take
// its place. A call at which IsFailure panics does not count either.
func (p Pass) Done(err error) {
	failed, givenUp := false, true
	defer func() { p.count(failed, givenUp) }()
	failed = p.breaker.cfg.IsFailure(err)
	givenUp = !failed && errors.Is(err, context.Canceled)
}

func (p Pass) count(failed, givenUp bool) {
	b := p.breaker
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.word.Load() != p.word {
		if b.State() == HalfOpen && p.word >= b.oldestProbe && !givenUp {
			b.replacedProbeDone(p.word, failed)
		}
		return
	}
	if givenUp {
		b.passed--
		return
	}
	now := b.clock.elapsed()
	if State(p.word&3) == HalfOpen {
		switch b.good++; {
		case failed:
			b.become(Open, now)
		case b.good+b.lateGood >= b.cfg.Probes:
			b.become(Closed, now)
		}
		return
	}
	b.advance(int64(now / b.slice))
	c := &b.counts[b.current%slices]
	c.calls++
	b.calls++
	if failed {
		c.failures++
		b.failures++
		if b.calls >= b.cfg.MinCalls && float64(b.failures) >= b.cfg.FailureRate*float64(b.calls) {
			b.become(Open, now)
		}
	}
}

// replacedProbeDone takes the result of a probe that took longer than OpenFor. A failed one may have hung since the outage,
// so it says nothing about the newer probes.
func (b *Breaker) replacedProbeDone(word uint64, failed bool) {
	if failed {
		b.oldestProbe = word + 1
		b.lateGood = 0
		return
	}
	b.lateGood++
	if b.good+b.lateGood >= b.cfg.Probes {
		b.become(Closed, b.clock.elapsed())
	}
}

// advance clears the slices that have left the window.
func (b *Breaker) advance(to int64) {
	if to-b.current >= slices {
		b.counts = [slices]struct{ calls, failures int }{}
		b.calls, b.failures, b.current = 0, 0, to
	}
	for b.current < to {
		b.current++
		c := &b.counts[b.current%slices]
		b.calls -= c.calls
		b.failures -= c.failures
		c.calls, c.failures = 0, 0
	}
}

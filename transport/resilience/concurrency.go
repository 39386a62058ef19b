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

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/waitlist"
)

// ConcurrencyConfig configures an AdaptiveLimit. The zero value is ready to use.
type ConcurrencyConfig struct {
	Initial   int              // the limit at first; default 20, within Min and Max
	Min       int              // default 1
	Max       int              // default 1000
	Tolerance float64          // how many times the best latency is still good, over 1; default 2
	Memory    time.Duration    // for how long the best latency counts, at least; default 30 s
	IsDrop    func(error) bool // an error that means overload; default coterie.ErrOverloaded and context.DeadlineExceeded
	Now       func() time.Time // default time.Now
}

// AdaptiveLimit limits the number of calls in flight, and finds the best limit for the peer by itself (Chiu and Jain,
// 1989; Brakmo et al., 1994). The limit grows by one for each limit's worth of calls that end well while it is used. It
// shrinks by a tenth when a call is dropped, or when 15 of 16 calls take longer than Tolerance times the best latency.
// It shrinks only once for all calls that were in flight together. A queue at the peer delays nearly all calls. Latency
// that only varies does not.
//
// Invariants: Min <= limit <= Max; no call begins while the number of calls in flight has reached the limit.
type AdaptiveLimit struct {
	cfg   ConcurrencyConfig
	clock stopwatch

	mu       sync.Mutex // guards the fields below
	limit    float64
	inflight int
	rejected uint64
	cut      time.Duration    // when the limit shrank last
	best     [2]time.Duration // the best latency of this half of Memory and of the one before; 0 for none
	half     time.Duration    // when this half began
	window                    // calls that began since the limit shrank
}

// Concurrency is the old name of [AdaptiveLimit].
//
// Deprecated: use [AdaptiveLimit].
type Concurrency = AdaptiveLimit

// window counts calls until there are enough to judge.
type window struct{ calls, slow int }

// judge is the number of calls by which a queue is detected: all but one of them must be slow.
const judge = 16

// NewConcurrency makes an AdaptiveLimit.
func NewConcurrency(cfg ConcurrencyConfig) (*AdaptiveLimit, error) {
	cfg.Min = cmp.Or(cfg.Min, 1)
	cfg.Max = cmp.Or(cfg.Max, max(1000, cfg.Min))
	cfg.Initial = cmp.Or(cfg.Initial, min(max(20, cfg.Min), cfg.Max))
	cfg.Tolerance = cmp.Or(cfg.Tolerance, 2)
	cfg.Memory = cmp.Or(cfg.Memory, 30*time.Second)
	if cfg.IsDrop == nil {
		cfg.IsDrop = func(err error) bool {
			return errors.Is(err, coterie.ErrOverloaded) || errors.Is(err, context.DeadlineExceeded)
		}
	}
	err := validate("ConcurrencyConfig", []field{
		{"Min", float64(cfg.Min), 1, 1e6}, {"Max", float64(cfg.Max), float64(cfg.Min), 1e6},
		{"Initial", float64(cfg.Initial), float64(cfg.Min), float64(cfg.Max)},
		{"Tolerance", cfg.Tolerance, 1, 1e6}, {"Memory", float64(cfg.Memory), 2, math.MaxInt64 / 4},
	})
	if err != nil {
		return nil, err
	}
	return &AdaptiveLimit{cfg: cfg, clock: newStopwatch(cfg.Now), limit: float64(cfg.Initial), cut: -1}, nil
}

// Slot is the permission for one call to be in flight.
type Slot struct {
	c     *AdaptiveLimit
	began time.Duration
}

// Acquire returns a Slot, or ErrLimited. The caller must call Release of the Slot.
func (c *AdaptiveLimit) Acquire() (Slot, error) {
	now := c.clock.elapsed()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inflight >= int(c.limit) {
		c.rejected++
		return Slot{}, ErrLimited
	}
	c.inflight++
	return Slot{c, now}, nil
}

// Limit returns the number of calls that may be in flight now.
func (c *AdaptiveLimit) Limit() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return int(c.limit)
}

// Release reports the result of the call. Errors that do not mean overload, and context.Canceled, say nothing about the
// peer's capacity.
func (s Slot) Release(err error) {
	c := s.c
	now := c.clock.elapsed()
	c.mu.Lock()
	defer c.mu.Unlock()
	used := c.inflight
	c.inflight--
	latency := max(now-s.began, 1)
	switch {
	case err != nil && c.cfg.IsDrop(err):
		c.shrink(s.began, now)
	case err != nil:
	case c.slowed(s.began, latency, now):
	case 2*used >= int(c.limit): // otherwise the limit does not restrict the calls, and may be too high already
		c.limit = min(c.limit+1/c.limit, float64(c.cfg.Max))
	}
}

// slowed reports whether a call took too long, and lowers the limit if most calls do.
func (c *AdaptiveLimit) slowed(began, latency, now time.Duration) bool {
	slow := float64(latency) > c.cfg.Tolerance*float64(c.note(latency, now))
	if began <= c.cut {
		return slow
	}
	c.calls++
	if slow {
		c.slow++
	}
	if c.calls == judge {
		if c.slow >= judge-1 {
			c.shrink(began, now)
		}
		c.window = window{}
	}
	return slow
}

// shrink lowers the limit, unless it was lowered since the call began: a queue that has built up delays many.
func (c *AdaptiveLimit) shrink(began, now time.Duration) {
	if began > c.cut {
		c.limit = max(c.limit*0.9, float64(c.cfg.Min))
		c.cut, c.window = now, window{}
	}
}

// note takes a latency into account and returns the best of late.
func (c *AdaptiveLimit) note(latency, now time.Duration) time.Duration {
	if age := now - c.half; age >= c.cfg.Memory {
		c.best = [2]time.Duration{0, c.best[0]}
		if age >= 2*c.cfg.Memory {
			c.best[1] = 0
		}
		c.half = now
	}
	if c.best[0] == 0 || latency < c.best[0] {
		c.best[0] = latency
	}
	if c.best[1] != 0 {
		return min(c.best[0], c.best[1])
	}
	return c.best[0]
}

// BulkheadConfig configures a Bulkhead.
type BulkheadConfig struct {
	Max   int // required: how many at a time
	Queue int // calls that may wait for a slot; default none
}

// Bulkhead limits the number of concurrent calls into one part of a program, so that a part that hangs does not block
// the whole program.
type Bulkhead struct {
	slots    chan struct{}
	queue    int64
	waiting  atomic.Int64
	waiters  waitlist.List
	rejected atomic.Uint64
}

// NewBulkhead makes a Bulkhead.
func NewBulkhead(cfg BulkheadConfig) (*Bulkhead, error) {
	err := validate("BulkheadConfig", []field{{"Max", float64(cfg.Max), 1, 1e6}, {"Queue", float64(cfg.Queue), 0, 1e9}})
	if err != nil {
		return nil, err
	}
	return &Bulkhead{slots: make(chan struct{}, cfg.Max), queue: int64(cfg.Queue)}, nil
}

// Acquire takes a slot, and waits for one if the queue is not full. It returns ErrFull, or ctx.Err() when ctx is done
// before a slot is free. Release returns the slot.
func (b *Bulkhead) Acquire(ctx context.Context) error {
	select {
	case b.slots <- struct{}{}:
		return nil
	default:
	}
	defer b.waiting.Add(-1)
	if b.waiting.Add(1) > b.queue {
		b.rejected.Add(1)
		return ErrFull
	}
	defer b.waiters.Enter()()
	select {
	case b.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Release returns a slot. It panics if none is taken.
func (b *Bulkhead) Release() {
	select {
	case <-b.slots:
	default:
		panic("resilience: Bulkhead.Release without Acquire")
	}
}

// Priority is the importance of a piece of work when not all can be done.
type Priority uint8

// The priorities, the most important first.
const (
	Critical   Priority = iota // users wait for it, and it must not fail
	Normal                     // users wait for it
	Sheddable                  // can be tried again later: prefetching, batches
	Background                 // no user waits for it
)

// String returns "critical", "normal", "sheddable" or "background".
func (p Priority) String() string {
	names := [...]string{"critical", "normal", "sheddable", "background"}
	if int(p) < len(names) {
		return names[p]
	}
	return fmt.Sprintf("priority(%d)", uint8(p))
}

// ShedderConfig configures a Shedder.
type ShedderConfig struct {
	Capacity int // required: pieces of work in progress at a time
	// Shares are the parts of Capacity up to which work of each priority is taken, from 1 for Critical down; default
	// 1, 0.9, 0.7 and 0.5.
	Shares [4]float64
}

// Shedder admits work up to a capacity, and less important work only up to a part of the capacity. As load rises,
// background work is rejected first and critical work last.
type Shedder struct {
	limits   [4]int64
	inflight atomic.Int64
	rejected [4]atomic.Uint64
}

// NewShedder makes a Shedder.
func NewShedder(cfg ShedderConfig) (*Shedder, error) {
	if cfg.Shares == [4]float64{} {
		cfg.Shares = [4]float64{1, 0.9, 0.7, 0.5}
	}
	fields := []field{{"Capacity", float64(cfg.Capacity), 1, 1e9}, {"Shares[0]", cfg.Shares[0], 1, 1}}
	s := &Shedder{}
	for p, share := range cfg.Shares {
		if p > 0 {
			fields = append(fields, field{fmt.Sprintf("Shares[%d]", p), share, 0, cfg.Shares[p-1]})
		}
		s.limits[p] = int64(math.Ceil(share * float64(cfg.Capacity)))
	}
	if err := validate("ShedderConfig", fields); err != nil {
		return nil, err
	}
	return s, nil
}

// Admit admits a piece of work, or returns ErrShed. The caller must call Done when the work is done.
func (s *Shedder) Admit(p Priority) error {
	p = min(p, Background)
	for {
		n := s.inflight.Load()
		if n >= s.limits[p] {
			s.rejected[p].Add(1)
			return ErrShed
		}
		if s.inflight.CompareAndSwap(n, n+1) {
			return nil
		}
	}
}

// Done ends a piece of work that was admitted.
func (s *Shedder) Done() {
	if s.inflight.Add(-1) < 0 {
		panic("resilience: Shedder.Done without Admit")
	}
}

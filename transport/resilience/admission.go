package resilience

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/coterie-go/coterie/internal/waitlist"
)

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
	// Shares are the parts of Capacity up to which work of each priority is taken, from 1 for Critical down;
	// default 1, 0.9, 0.7 and 0.5.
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

package notice

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// checksPerLimit is the number of checks within the limit of an Overdue. So a warning is late by at most a fifth of the limit.
const checksPerLimit = 5

// Overdue warns about the calls of a user's functions that do not return. It changes nothing else. T describes the object of
// a call. Each callback gets one warning in [Every], which names its oldest call. Overdue is safe for concurrent use.
//
// A call takes no goroutine, reads no clock, and seldom allocates. One timer samples all calls. The timer ends at the first
// check that finds no call, so an idle Overdue has no wakeups and needs no Close.
type Overdue[T any] struct {
	log      *slog.Logger
	text     string
	describe func(T) []any
	limit    time.Duration
	limiter  Limiter

	mu      sync.Mutex // guards the fields below, and the calls
	calls   []*Call[T] // the running calls, followed by ended calls for reuse
	running int
	armed   bool // a check is scheduled
}

// NewOverdue returns an Overdue that logs the text for a call that lasts for the limit, usually [Grace]. The function describe
// returns the log attributes of an object. It runs on another goroutine, perhaps after the call has ended.
func NewOverdue[T any](log *slog.Logger, limit time.Duration, text string, describe func(T) []any) *Overdue[T] {
	return &Overdue[T]{log: log, limit: limit, text: text, describe: describe}
}

// Call is one call in progress.
type Call[T any] struct {
	owner    *Overdue[T]
	position int // the position in owner.calls
	callback string
	object   T
	timeout  time.Duration
	index    atomic.Uint64 // see Advance

	sampled bool          // a check has seen the call
	seen    uint64        // the index at the last check
	waited  time.Duration // the sum of the waits since seen changed; unlike a clock, it leaves out a pause of the process
}

// Begin notes the start of a call. The timeout is the time that the user allows this call, or 0. The call is not overdue
// until a little after that time.
func (o *Overdue[T]) Begin(callback string, object T, timeout time.Duration) *Call[T] {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.running == len(o.calls) {
		o.calls = append(o.calls, new(Call[T]))
	}
	c := o.calls[o.running]
	*c = Call[T]{owner: o, position: o.running, callback: callback, object: object, timeout: timeout}
	o.running++
	if !o.armed {
		o.armed = true
		time.AfterFunc(o.period(), o.check)
	}
	return c
}

// TimeLeft returns the timeout for a call whose limit is the deadline of its context.
func TimeLeft(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline)
	}
	return 0
}

// Advance notes that a call for a batch has reached another entry, so its time starts again. It costs one atomic store.
// The warning names the index, which must not be 0.
func (c *Call[T]) Advance(index uint64) { c.index.Store(index) }

// End notes that the call has returned. The Call must not be used afterwards.
func (c *Call[T]) End() {
	o := c.owner
	o.mu.Lock()
	defer o.mu.Unlock()
	o.running--
	last := o.calls[o.running]
	o.calls[c.position], o.calls[o.running] = last, c
	last.position = c.position
	c.object = *new(T)
}

func (o *Overdue[T]) period() time.Duration { return o.limit / checksPerLimit }

// finding describes the overdue calls of one callback.
type finding[T any] struct {
	calls  int
	object T // this field and the next two describe the oldest call
	index  uint64
	waited time.Duration
}

// check logs without the lock, so that a slow log delays no call.
func (o *Overdue[T]) check() {
	for callback, f := range o.sample() {
		if !o.limiter.Due(callback) {
			continue
		}
		facts := append([]any{"callback", callback}, o.describe(f.object)...)
		if f.index != 0 {
			facts = append(facts, "index", f.index)
		}
		o.log.Warn(o.text, append(facts, "duration", f.waited, "overdue", f.calls)...)
	}
}

// sample ages the running calls, schedules the next check, and returns the findings by callback.
func (o *Overdue[T]) sample() map[string]finding[T] {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.calls = slices.Clone(o.calls[:o.running]) // releases the memory of a burst
	o.armed = o.running > 0
	if !o.armed {
		o.calls = nil
		return nil
	}
	time.AfterFunc(o.period(), o.check)
	findings := map[string]finding[T]{}
	for _, c := range o.calls {
		c.age(o.period())
		// A call that obeys its timeout needs a moment to return, so it gets one more period.
		if c.waited < o.limit || c.waited-o.period() < c.timeout {
			continue
		}
		f := findings[c.callback]
		f.calls++
		if c.waited > f.waited {
			f.object, f.index, f.waited = c.object, c.seen, c.waited
		}
		findings[c.callback] = f
	}
	return findings
}

// age adds the time since the last check, if the call has been at the same entry for all of that time.
func (c *Call[T]) age(period time.Duration) {
	index := c.index.Load()
	if c.sampled && index == c.seen {
		c.waited += period
		return
	}
	c.sampled = true
	c.seen = index
	c.waited = 0
}

// Package load calls a function at a given rate, and reports the latencies that independent users would see.
//
// Use it to load any service: the function may make a call of rpc, an HTTP request or a proposal to Raft.
// To find the cost of one call without queueing, use a benchmark of package testing.
//
//	report, err := load.Run(ctx, load.Config{Rate: 500, Duration: 20 * time.Second}, write)
//	fmt.Println(report)
//
// # Guarantees
//
//   - The loop is open: a slow call does not delay the next arrival.
//   - Latency counts from the planned arrival. A pause of the service or the generator shows in every call that it delays,
//     so there is no coordinated omission.
//   - Each arrival counts once: as a success, an error or a drop. The report says if the rate was missed.
//   - Failed calls have their own histogram, so a quick rejection never counts as a quick response.
//
// # Limits
//
// Each call in flight takes a goroutine. Latencies include the delay of the system's timers, often up to 1 ms; see Report.MaxLag.
// [Run] waits for its calls, so they must return when their context is done.
package load

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/internal/valid"
)

// Config describes one run.
type Config struct {
	Rate        float64       // arrivals per second; required, at most 10,000,000
	Duration    time.Duration // time in which calls arrive; required
	Poisson     bool          // uses exponential gaps between arrivals; default constant gaps
	Seed        uint64        // the same seed gives the same Poisson arrivals; default a random seed
	MaxInFlight int           // further arrivals are dropped; default 10,000, at most 1,000,000
	Timeout     time.Duration // limits each call, from its planned arrival; default none

	// Progress, if set, gets a report for each Interval, and last for the rest of the run. A call counts in the interval of its end.
	// The reports come one at a time. A slow Progress does not delay arrivals.
	Progress func(Report)
	Interval time.Duration // default 1 s
}

const (
	maxRate         = 10_000_000
	defaultInFlight = 10_000
	maxInFlight     = 1_000_000
)

func (c Config) validate() error {
	v := valid.New("load: Config.")
	v.Require(c.Rate > 0 && c.Rate <= maxRate, "Rate is %v; it must be above 0 and at most %v", c.Rate, maxRate)
	v.Require(c.Duration > 0, "Duration is %v; it must be above 0", c.Duration)
	v.Require(c.MaxInFlight >= 0 && c.MaxInFlight <= maxInFlight,
		"MaxInFlight is %v; it must be from 0 to %v", c.MaxInFlight, maxInFlight)
	v.Require(c.Timeout >= 0, "Timeout is %v; it must not be negative", c.Timeout)
	v.Require(c.Interval >= 0, "Interval is %v; it must not be negative", c.Interval)
	return v.Err()
}

// arrivals yields the planned times, counted from the start.
func (c Config) arrivals(yield func(time.Duration) bool) {
	gap, position := func() float64 { return 1 }, 0.0 // in mean gaps, so that constant gaps gather no rounding errors
	if c.Poisson {
		gap = rand.New(rand.NewPCG(cmp.Or(c.Seed, rand.Uint64()), 0)).ExpFloat64
		position = gap()
	}
	for ; ; position += gap() {
		if nanos := position * 1e9 / c.Rate; nanos >= float64(c.Duration) || !yield(time.Duration(nanos)) {
			return
		}
	}
}

// Run makes the calls, on many goroutines at once, and waits for them. The errors of calls stand in the Report.
// Run returns an error for a wrong Config. If the context is done, Run returns the Report so far and the context's error.
func Run(ctx context.Context, cfg Config, call func(context.Context) error) (Report, error) {
	if err := cfg.validate(); err != nil {
		return Report{}, err
	}
	if call == nil {
		return Report{}, errors.New("load: the function to call is nil")
	}
	cfg.MaxInFlight, cfg.Interval = cmp.Or(cfg.MaxInFlight, defaultInFlight), cmp.Or(cfg.Interval, time.Second)
	r := &runner{cfg: cfg, call: call, start: time.Now(), planned: make(chan time.Duration, cfg.MaxInFlight), interval: newReport()}
	callCtx, cancel := context.WithCancel(ctx) // A panic of Progress must stop the load.
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.generate(callCtx)
	}()
	return r.collect(done), ctx.Err()
}

type runner struct {
	cfg      Config
	call     func(context.Context) error
	start    time.Time
	planned  chan time.Duration // arrivals for the workers; never full
	inFlight atomic.Int64
	dropped  atomic.Uint64 // in this interval

	mu       sync.Mutex
	interval Report
}

// generate starts a worker whenever the calls in flight outnumber the workers. No arrival therefore waits for another call.
func (r *runner) generate(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(r.planned)
	var workers int64
	var now time.Duration
	full := false
	for at := range r.cfg.arrivals {
		if at > now {
			now = r.sleepUntil(ctx, at)
		}
		if ctx.Err() != nil {
			return
		}
		if !full && r.inFlight.Load() >= int64(r.cfg.MaxInFlight) {
			runtime.Gosched() // After a late timer, arrivals come in a burst, and their workers may not have run yet.
		}
		if full = r.inFlight.Load() >= int64(r.cfg.MaxInFlight); full {
			r.dropped.Add(1)
			continue
		}
		if r.inFlight.Add(1) > workers {
			workers++
			wg.Go(func() { r.work(ctx) })
		}
		r.planned <- at
	}
	r.sleepUntil(ctx, r.cfg.Duration)
}

// sleepUntil returns the time since the start.
func (r *runner) sleepUntil(ctx context.Context, at time.Duration) time.Duration {
	if wait := at - time.Since(r.start); wait > 0 {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
	return time.Since(r.start)
}

func (r *runner) work(ctx context.Context) {
	for at := range r.planned {
		lag := time.Since(r.start) - at
		err := r.callOnce(ctx, at)
		latency := time.Since(r.start) - at
		r.mu.Lock()
		record(&r.interval, lag, latency, err)
		r.mu.Unlock()
		r.inFlight.Add(-1)
	}
}

func (r *runner) callOnce(ctx context.Context, at time.Duration) error {
	if r.cfg.Timeout == 0 {
		return r.call(ctx)
	}
	ctx, cancel := context.WithDeadline(ctx, r.start.Add(at).Add(r.cfg.Timeout))
	defer cancel()
	return r.call(ctx)
}

// collect sums the intervals until done is closed.
func (r *runner) collect(done <-chan struct{}) Report {
	total := newReport()
	ticker := time.NewTicker(r.cfg.Interval)
	defer ticker.Stop()
	for running := true; running; {
		select {
		case <-ticker.C:
			if over := time.Since(r.start) - r.cfg.Duration; over >= 0 && over < r.cfg.Interval/2 {
				continue // The last calls join this interval. Their own interval would be too short for a meaningful rate.
			}
		case <-done:
			running = false
		}
		part := newReport()
		r.mu.Lock()
		part, r.interval = r.interval, part
		r.mu.Unlock()
		part.Dropped, part.Elapsed = r.dropped.Swap(0), time.Since(r.start)-total.Elapsed
		merge(&total, part)
		if r.cfg.Progress != nil {
			r.cfg.Progress(part)
		}
	}
	return total
}

package load

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie/internal/histogram"
)

// Report describes a run, or one interval of a run. Read Latency together with Errors and Dropped, because it holds successes only.
// Both latencies are a [*github.com/coterie-go/coterie/transport/metrics.Histogram].
type Report struct {
	Elapsed      time.Duration
	Calls        uint64               // calls that ended, including failed calls
	Errors       uint64               // calls that failed
	Dropped      uint64               // arrivals without a call, because Config.MaxInFlight calls were in flight
	Latency      *histogram.Histogram // the latency of successful calls, from the planned arrival
	ErrorLatency *histogram.Histogram // the latency of failed calls, from the planned arrival
	MaxLag       time.Duration        // the generator's longest delay, from a planned arrival to the start of its call
	FirstError   error                `metric:"-"`
}

func newReport() Report {
	return Report{Latency: new(histogram.Histogram), ErrorLatency: new(histogram.Histogram)}
}

func record(r *Report, lag, latency time.Duration, err error) {
	r.Calls++
	r.MaxLag = max(r.MaxLag, lag)
	if err == nil {
		r.Latency.Record(latency)
		return
	}
	r.Errors++
	r.ErrorLatency.Record(latency)
	if r.FirstError == nil {
		r.FirstError = err
	}
}

func merge(r *Report, later Report) {
	r.Elapsed += later.Elapsed
	r.Calls += later.Calls
	r.Errors += later.Errors
	r.Dropped += later.Dropped
	r.Latency.Merge(later.Latency)
	r.ErrorLatency.Merge(later.ErrorLatency)
	r.MaxLag = max(r.MaxLag, later.MaxLag)
	if r.FirstError == nil {
		r.FirstError = later.FirstError
	}
}

// Rate returns the successful calls per second.
func (r Report) Rate() float64 {
	if r.Elapsed <= 0 {
		return 0
	}
	return float64(r.Calls-r.Errors) / r.Elapsed.Seconds()
}

// RateMissed reports whether the service got less load than planned: arrivals were dropped, or MaxLag is over a tenth of Elapsed.
func (r Report) RateMissed() bool { return r.Dropped > 0 || r.MaxLag > r.Elapsed/10 }

// String returns a summary in one line.
func (r Report) String() string {
	round := func(d time.Duration) time.Duration { return d.Round(time.Microsecond) }
	text := fmt.Sprintf("%d calls in %v, %.1f successes/s, p50 %v, p99 %v",
		r.Calls, round(r.Elapsed), r.Rate(), round(r.Latency.Quantile(0.5)), round(r.Latency.Quantile(0.99)))
	if r.Errors > 0 {
		text += fmt.Sprintf("; %d errors with p99 %v, first %q", r.Errors, round(r.ErrorLatency.Quantile(0.99)), r.FirstError)
	}
	if r.RateMissed() {
		text += fmt.Sprintf("; rate missed: %d arrivals dropped, calls started up to %v late", r.Dropped, round(r.MaxLag))
	}
	return text
}

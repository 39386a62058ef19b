package trial

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/coterie-go/coterie/transport/metrics"
)

const timeout = 500 * time.Millisecond

// Meter measures the calls of clients. The zero value is ready, and safe for concurrent use.
//
// An outage is the time of calls that failed or took over 500 ms. Such calls form one outage if they are at most 500 ms apart.
type Meter struct {
	mu      sync.Mutex
	latency metrics.Histogram // successful calls only
	calls   int
	whole   period
	outages []period // sorted
}

type period struct{ from, to time.Time }

// Time makes one call, and returns its error.
func (m *Meter) Time(call func() error) error {
	from, err := time.Now(), call()
	m.mu.Lock()
	defer m.mu.Unlock()
	to := time.Now()
	m.calls, m.whole = m.calls+1, period{earlier(cmp.Or(m.whole.from, from), from), to}
	if err == nil {
		m.latency.Record(to.Sub(from))
	}
	if err != nil || to.Sub(from) > timeout {
		for last := len(m.outages) - 1; last >= 0 && from.Sub(m.outages[last].to) <= timeout; last-- {
			from, m.outages = earlier(from, m.outages[last].from), m.outages[:last]
		}
		m.outages = append(m.outages, period{from, to})
	}
	return err
}

func earlier(a, b time.Time) time.Time { return a.Add(min(0, b.Sub(a))) }

// String returns the success rate, p50, p99, the longest outage, and the mean times between outages and to recovery.
func (m *Meter) String() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	text := fmt.Sprintf("%.2f%% of %d calls succeeded, p50 %.1f ms, p99 %.1f ms", 100*float64(m.latency.Count())/float64(max(1, m.calls)),
		m.calls, 1000*m.latency.Quantile(0.5).Seconds(), 1000*m.latency.Quantile(0.99).Seconds())
	var down, longest float64
	for _, o := range m.outages {
		down, longest = down+o.to.Sub(o.from).Seconds(), max(longest, o.to.Sub(o.from).Seconds())
	}
	if n := float64(len(m.outages)); n > 0 {
		return fmt.Sprintf("%s; outages %.0f, longest %.2f s, mean time between them %.2f s, to recovery %.2f s",
			text, n, longest, (m.whole.to.Sub(m.whole.from).Seconds()-down)/n, down/n)
	}
	return text + "; no outage"
}

package leased

import (
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/internal/waitlist"
	"github.com/coterie-go/coterie/transport/metrics"
)

// Metrics describes the locks of one Client. A leadership counts as a lock.
type Metrics struct {
	Held      int                `help:"Locks that this client holds."`
	Waiting   int                `help:"Calls of this client that wait for a lock."`
	OldestAge time.Duration      `help:"Time for which the oldest waiting call has waited."`
	Acquired  uint64             `help:"Locks that this client has acquired."`
	Busy      uint64             `help:"Calls of TryAcquire that found the lock taken."`
	Lost      uint64             `help:"Locks whose lease ended before they were released."`
	Wait      *metrics.Histogram `help:"Time until Acquire or Campaign returned a lock."`
}

type meter struct {
	waiting              waitlist.List
	acquired, busy, lost atomic.Uint64
	wait                 metrics.Histogram
}

// Metrics returns a snapshot. It sends no request.
func (c *Client) Metrics() Metrics {
	m := Metrics{Acquired: c.meter.acquired.Load(), Busy: c.meter.busy.Load(), Lost: c.meter.lost.Load(), Wait: c.meter.wait.Snapshot()}
	m.Waiting, m.OldestAge = c.meter.waiting.State()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.sessions {
		s.mu.Lock()
		m.Held += len(s.held)
		s.mu.Unlock()
	}
	return m
}

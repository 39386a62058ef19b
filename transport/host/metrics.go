package host

import (
	"sync/atomic"

	"github.com/coterie-go/coterie/internal/histogram"
)

// Metrics counts the work of a Host since it started.
type Metrics struct {
	Rounds     uint64 `help:"Times that the host took its inbox."`
	Steps      uint64 `help:"Messages that were given to the core."`
	Ticks      uint64 `help:"Calls of the core's Tick."`
	Syncs      uint64 `help:"Appends to the journal."`
	Records    uint64 `help:"Records that were appended to the journal."`
	Sent       uint64 `help:"Messages that were given to the transport."`
	Unsendable uint64 `help:"Messages that the transport rejected with an error."`
	Malformed  uint64 `help:"Messages that the core rejected with an error."`
	Refused    uint64 `help:"Messages that Config.Check rejected."`
	Dropped    uint64 `help:"Messages that found the inbox full, or their sender's share of the inbox."`

	// SyncLatency is a [*github.com/coterie-go/coterie/transport/metrics.Histogram].
	SyncLatency *histogram.Histogram `help:"Time that an append to the journal took, with its sync."`
}

type counters struct {
	syncLatency histogram.Histogram

	rounds, steps, ticks, syncs, records, sent, unsendable, malformed, rejected, dropped atomic.Uint64
}

// Metrics returns the counters; each is exact, but they are not read at one moment.
func (h *Host[C]) Metrics() Metrics { return h.loop.readMetrics() }

func (l *loop) readMetrics() Metrics {
	m := &l.metrics
	return Metrics{
		Rounds:     m.rounds.Load(),
		Steps:      m.steps.Load(),
		Ticks:      m.ticks.Load(),
		Syncs:      m.syncs.Load(),
		Records:    m.records.Load(),
		Sent:       m.sent.Load(),
		Unsendable: m.unsendable.Load(),
		Malformed:  m.malformed.Load(),
		Refused:    m.rejected.Load(),
		Dropped:    m.dropped.Load(),

		SyncLatency: m.syncLatency.Snapshot(),
	}
}

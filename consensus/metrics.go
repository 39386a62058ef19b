package consensus

import (
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/metrics"
)

// DriverMetrics describes the calls of one node, whatever its protocol. The leader counts the calls that followers forward to it.
type DriverMetrics struct {
	Pending       int                `help:"Pending proposals and reads."`
	PendingBytes  int                `help:"Bytes of the pending proposals and reads."`
	OldestAge     time.Duration      `help:"Age of the oldest pending proposal."`
	Failed        uint64             `help:"Proposals that were accepted and then ended with an error."`
	CommitLatency *metrics.Histogram `help:"Time from a successful proposal until this node had applied it."`
	Host          host.Metrics

	SnapshotFailures uint64 `help:"Snapshots that could not be written. The log grows until one succeeds."`
	SnapshotProblem  string `metric:"-"` // the error of the last snapshot; empty if it has succeeded
}

// meter measures the proposals of a Driver.
type meter struct {
	started time.Time // the base of waiter.began; time.Since reads one clock, where time.Now reads two
	failed  atomic.Uint64
	latency metrics.Histogram
}

func (m *meter) now() time.Duration { return time.Since(m.started) }

func (m *meter) end(began time.Duration, err error) {
	if err != nil {
		m.failed.Add(1)
	} else {
		m.latency.Record(m.now() - began)
	}
}

// DriverMetrics returns the current metrics. It does not wait for the Core, so it also works while the disk hangs.
func (d *driver) DriverMetrics() DriverMetrics {
	m := DriverMetrics{Failed: d.meter.failed.Load(), CommitLatency: d.meter.latency.Snapshot(), Host: d.host.Metrics()}
	m.SnapshotFailures, m.SnapshotProblem = d.run.SnapshotFailures()
	m.Pending, m.PendingBytes, m.OldestAge = d.intake.backlog(&d.meter)
	return m
}

package embed

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/coterie-go/coterie/consensus/internal/connlimit"
	"github.com/coterie-go/coterie/internal/certwatch"
	"github.com/coterie-go/coterie/transport/metrics"
)

// Metrics describes the part of a node that its other sources in [Node.MetricsSet] do not cover.
type Metrics struct {
	HasLeader bool  `help:"It is 1 while this node knows a leader."`
	Waiting   int64 `help:"Watches and long polls that are open over HTTP."`
	Warnings  int   `help:"Warnings of this node. The status has their texts."`

	IdempotencyBytes    int64  `help:"Bytes in the table of Idempotency-Keys."`
	IdempotencyMaxBytes int64  `help:"The size of the table of Idempotency-Keys that is in force."`
	IdempotencyRefusals uint64 `help:"Writes that were rejected because the table of Idempotency-Keys was full."`

	DiskBytes       int64 `help:"Bytes of the log and the snapshots in the directory of this node."`
	DiskFreeBytes   int64 `help:"Free bytes on the disk of that directory. It is -1 if the system does not tell."`
	DiskNeededBytes int64 `help:"Bytes by which that directory can still grow, with a state of the current size."`
	FilesDamaged    bool  `help:"It is 1 while the last check has found a damaged, missing or unreadable file in that directory."`
}

// Metrics returns a snapshot.
func (n *Node) Metrics() Metrics {
	m := n.measure()
	m.Warnings = len(n.warnings(m))
	return m
}

func (n *Node) measure() Metrics {
	once := &n.machine.once
	m := Metrics{
		HasLeader: n.raft.Status().Leader != "", Waiting: n.waiting.Load(), DiskFreeBytes: -1, FilesDamaged: n.damageWarning() != "",
		IdempotencyBytes: once.bytes.Load(), IdempotencyMaxBytes: once.maxBytes(), IdempotencyRefusals: once.rejections.Load(),
	}
	if n.cfg.Dir != "" {
		keys := n.machine.keys.Metrics()
		state := keys.Bytes + keys.HistoryBytes + n.machine.queues.Metrics().Bytes + m.IdempotencyBytes
		m.DiskBytes = directoryBytes(n.cfg.Dir)
		m.DiskFreeBytes = freeBytes(n.cfg.Dir)
		m.DiskNeededBytes = max(diskFor(state, cmp.Or(n.cfg.LogBytes, defaultLogBytes))-m.DiskBytes, state)
	}
	return m
}

// diskFor is the rule for sizing. At its peak a directory has two snapshots, the log between them, and the log that has come while
// the second one was written. The segments at both ends of that log are only partly used.
func diskFor(stateBytes, logBytes int64) int64 { return 4*stateBytes + 3*logBytes }

type httpMetrics struct {
	Requests map[string]uint64             `metric:"label=code" help:"Requests that have ended, by the code of their error, or ok."`
	Latency  map[string]*metrics.Histogram `metric:"label=route" help:"Time of the successful requests that do not ask to wait."`
}

// traffic counts the requests over HTTP. The zero value is ready to use.
type traffic struct {
	mu sync.Mutex
	httpMetrics
}

// count takes an empty route for a request whose time says nothing.
func (t *traffic) count(route string, took time.Duration, err error) {
	code := "ok"
	if err != nil {
		_, fault := describe(err)
		code = fault.Code
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.Requests == nil {
		t.httpMetrics = httpMetrics{map[string]uint64{}, map[string]*metrics.Histogram{}}
	}
	t.Requests[code]++
	if route == "" || err != nil { // a quick rejection must not improve the latency
		return
	}
	if t.Latency[route] == nil {
		t.Latency[route] = new(metrics.Histogram)
	}
	t.Latency[route].Record(took)
}

// snapshot has each code from the start, so that a rate shows its first error.
func (t *traffic) snapshot() httpMetrics {
	m := httpMetrics{map[string]uint64{"ok": 0, "internal": 0}, map[string]*metrics.Histogram{}}
	for _, s := range statuses {
		m.Requests[s.code] = 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.Copy(m.Requests, t.Requests)
	for route, latency := range t.Latency {
		m.Latency[route] = latency.Snapshot()
	}
	return m
}

type tlsMetrics struct {
	Left map[string]time.Duration `metric:"label=subject" help:"Time until the certificate of this node, or of one of its authorities, ends."`
}

func (n *Node) tlsMetrics() tlsMetrics {
	m := tlsMetrics{map[string]time.Duration{}}
	for _, c := range n.certificates() {
		if left, twice := m.Left[c.Subject.String()]; !twice || time.Until(c.NotAfter) < left {
			m.Left[c.Subject.String()] = time.Until(c.NotAfter)
		}
	}
	return m
}

// certificates returns the current certificate of this node, and the chain up to its root.
func (n *Node) certificates() []*x509.Certificate {
	if n.cfg.TLS == nil {
		return nil
	}
	return certwatch.Chain(n.cfg.TLS)
}

const warnAtFill = 0.8

// warnings names the trouble that will stop this node unless an operator acts.
func (n *Node) warnings(m Metrics) (list []string) {
	if n.cfg.Warnings != nil {
		list = append(list, n.cfg.Warnings()...)
	}
	if problem := n.raft.DriverMetrics().SnapshotProblem; problem != "" {
		list = append(list, "the last snapshot has failed, so the log grows; check the disk: "+problem)
	}
	if damage := n.damageWarning(); damage != "" {
		list = append(list, damage)
	}
	if connlimit.Process().Crowded() {
		list = append(list, "clients have reached the limit of connections; raise the hard limit of open files, or spread the clients over the nodes")
	}
	if m.DiskFreeBytes >= 0 && m.DiskFreeBytes < m.DiskNeededBytes {
		list = append(list, fmt.Sprintf("the disk has %d MiB free, and the directory can grow by %d MiB; enlarge the disk, or compact",
			m.DiskFreeBytes>>20, m.DiskNeededBytes>>20))
	}
	for _, c := range n.certificates() {
		if certwatch.EndsSoon(c) {
			list = append(list, fmt.Sprintf("the certificate %q ends at %s; renew it", c.Subject, c.NotAfter.UTC().Format(time.RFC3339)))
		}
	}
	return list
}

package consensus

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/metrics"
)

// clusterView holds the reports of the core for other goroutines. It is safe for concurrent use, after a first setLeader.
//
// Invariant: the context of each earlier leadership has ended. So no forwarded call waits for a leader that is known to be replaced.
type clusterView struct {
	mu         sync.Mutex
	leader     Leader
	history    leaderHistory
	stopped    bool
	committed  uint64
	leadership context.Context // ends when there is another leader or term, or the driver stops
	cancel     context.CancelFunc
}

func (v *clusterView) setLeader(l Leader) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.cancel != nil {
		v.cancel()
	}
	v.leader = l
	if !v.stopped {
		v.history.add(l)
	}
	v.leadership, v.cancel = context.WithCancel(context.Background())
}

// stop ends the current leadership, because this node will learn of no other leader.
func (v *clusterView) stop() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.stopped {
		v.history.add(Leader{Term: v.leader.Term})
	}
	v.stopped = true
	v.cancel()
}

// changesAfter is leaderHistory.after. The channel is closed at the next change. It is nil if no change will follow.
func (v *clusterView) changesAfter(seen uint64) (changes []Leader, count uint64, changed <-chan struct{}) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.stopped {
		changed = v.leadership.Done()
	}
	return v.history.after(seen), v.history.count, changed
}

func (v *clusterView) commit(index uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.committed = index
}

func (v *clusterView) install(index uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.committed = max(v.committed, index)
}

func (v *clusterView) currentLeader() (coterie.NodeID, context.Context) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.leader.ID, v.leadership
}

// status reads the applied index under the lock, so that it is never above the committed index.
func (v *clusterView) status(id coterie.NodeID, applied *progress) coterie.Status {
	v.mu.Lock()
	defer v.mu.Unlock()
	return coterie.Status{ID: id, Leader: v.leader.ID, Term: v.leader.Term, Committed: v.committed, Applied: applied.index.Load()}
}

// progress holds the position of the machine for other goroutines. It is safe for concurrent use.
//
// Invariant: a report to the core follows each publish, and at most one report waits.
type progress struct {
	index       atomic.Uint64 // the last applied entry
	clock       atomic.Int64  // the log's clock at that entry
	used        atomic.Bool   // the state machine has got a command or a snapshot
	reportWaits atomic.Bool
}

// publish reports whether the caller must arrange a call of report.
func (p *progress) publish(index uint64, clock int64, used bool) (mustReport bool) {
	p.index.Store(index)
	p.clock.Store(clock)
	p.used.Store(used)
	return !p.reportWaits.Swap(true)
}

// report returns the index for Core.Applied.
func (p *progress) report() uint64 {
	// Suppose that the load came first, and that entry 8 were published in between. No report of entry 8 would follow.
	p.reportWaits.Store(false)
	return p.index.Load()
}

// Leadership yields the current leader as this node knows it, and then each change, until ctx is done or the node stops. This
// node is the leader while the ID is its own. Each loop over the result starts with the leader at that time.
//
// No reader misses a loss of leadership:
//   - A Leader without an ID separates two terms of one leader, and is the last element when the node stops.
//   - A reader that falls more than 64 changes behind gets a Leader without an ID in place of the older changes.
//
// A leader may notice late that it was deposed, if it is partitioned or its disk hangs.
// Guard work outside the log by [Driver.VerifyLeader], and by a fencing token. To get one, propose a command on this node
// at the start of each leadership, and let the state machine return its [coterie.Entry].Index. Tokens then rise, and none has two holders.
// The Term is not such a token in every protocol: two leaders of Paxos can report the same Term.
func (d *driver) Leadership(ctx context.Context) iter.Seq[Leader] {
	return func(yield func(Leader) bool) {
		var seen uint64
		for {
			changes, count, changed := d.view.changesAfter(seen)
			seen = count
			for _, l := range changes {
				if ctx.Err() != nil || !yield(l) {
					return
				}
			}
			if changed == nil {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}
}

// resign tells the watchers that a node without a running Core does not lead.
func (d *driver) resign(cause error) {
	d.intake.reject(cause)
	d.view.stop()
	last := d.view.status(d.id, &d.applied)
	if last.Leader != d.id {
		return
	}
	now := time.Now()
	event := Leader{Term: last.Term}
	if d.observe(now, event) {
		d.callbacks.RunLast(func() { d.cfg.Event(now, event) })
	}
}

const keptLeaders = 64

// leaderHistory holds the newest changes of the leader. The zero value has none.
//
// Invariant: two neighbours differ, and never name the same node.
type leaderHistory struct {
	newest []Leader // at most keptLeaders; an element never changes, so readers need no copy
	count  uint64   // also the dropped changes
}

func (h *leaderHistory) add(l Leader) {
	if h.count > 0 {
		last := h.newest[len(h.newest)-1]
		if l == last {
			return
		}
		// Another node may have led between the two terms. A reader that saw no loss would keep a cache that lacks its writes.
		if l.ID == last.ID && l.ID != "" {
			h.add(Leader{Term: last.Term})
		}
	}
	if len(h.newest) == keptLeaders {
		h.newest = h.newest[1:]
	}
	h.newest = append(h.newest, l)
	h.count++
}

// after returns the changes for a reader that has seen so many. A new reader has seen 0, and gets the current leader.
func (h *leaderHistory) after(seen uint64) []Leader {
	unseen := h.count - seen
	if seen == 0 {
		unseen = 1
	}
	if unseen > keptLeaders {
		return append([]Leader{{Term: h.newest[0].Term}}, h.newest...)
	}
	return h.newest[len(h.newest)-int(unseen):]
}

// VerifyLeader returns nil if a quorum confirms that this node was the leader during the call. Its state machine then has all
// writes that were acknowledged before the call. It costs as much as a Read, and relies on the same leases.
// The errors are the same as for Read, and a [*coterie.NotLeaderError]. In a Byzantine group it returns [errors.ErrUnsupported].
func (d *driver) VerifyLeader(ctx context.Context) error {
	if d.comparer != nil {
		return fmt.Errorf("consensus: cannot verify the leader of a Byzantine group: %w", errors.ErrUnsupported)
	}
	leader, leadership := d.currentLeader()
	if leader != d.id {
		return d.explain(&coterie.NotLeaderError{Leader: leader})
	}
	if err := d.inspect(ctx, func(*machine) error { return nil }); err != nil {
		return err
	}
	// Suppose that this node was deposed just before the read. The next leader has then served the read, and both would act as leaders.
	if leadership.Err() != nil {
		return &coterie.NotLeaderError{Leader: d.Status().Leader}
	}
	return nil
}

// contactReporter is an optional interface of a Core.
type contactReporter interface {
	LastContact(now time.Time) time.Time
}

// LastContact returns the time at which this node last heard from a leader, or the zero time if it has not since its start. On
// a leader it is the time of the last contact with a quorum. In a quiet Raft group these contacts are rare.
//
// It does not bound the age of the state, because the node may lag; [Driver.ReadStale] does. The errors are the same as for Do, and
// [errors.ErrUnsupported] for a Core without a method LastContact. Raft and Paxos have that method.
func (d *driver) LastContact(ctx context.Context) (at time.Time, err error) {
	if d.contact == nil {
		return at, fmt.Errorf("consensus: the protocol does not report its last contact: %w", errors.ErrUnsupported)
	}
	err = d.do(ctx, func(now time.Time, _ Core) { at = d.contact.LastContact(now) })
	return at, err
}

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

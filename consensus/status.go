package consensus

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie"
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

// stop ends the present leadership, because this node will learn of no other leader.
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

// progress holds the position of the Machine for other goroutines. It is safe for concurrent use.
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

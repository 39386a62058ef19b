package consensus

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/coterie-go/coterie/internal/errkind"
)

// The leader withholds the results of a bundle that exceed its budget. A follower computes the same results, so it takes them from
// its own state machine. If it lags, it proposes the command again, and the session at the leader repeats the result.

const (
	// leastApplyWait is how long a follower may be behind the leader's response. It is the default interval of heartbeats.
	leastApplyWait = 100 * time.Millisecond
	// fetchWindow bounds the bytes of withheld results in flight. It is a quarter of the queue of a node's own transport.
	fetchWindow = 4 << 20
	// leastBudget holds up the heartbeats on a link of 1 MiB/s for a quarter of the default election timeout.
	leastBudget = 256 << 10
	// raisedFor is how long a raised budget outlasts the last long response. The link may have become slower by then.
	raisedFor = 10 * time.Second
)

// budget is the most bytes of long results in the response to a bundle. The nth bundle in flight gets an nth of it.
// It rises to fetchWindow when the leader has been quicker than this node's state machine. It is safe for concurrent use.
type budget struct{ raised atomic.Pointer[time.Time] }

func (b *budget) bytes() int {
	if at := b.raised.Load(); at != nil && time.Since(*at) < raisedFor {
		return fetchWindow
	}
	return leastBudget
}

func (b *budget) raise() { b.raised.Store(new(time.Now())) }

// used takes the length of a response.
func (b *budget) used(bytes int) {
	if bytes > freeResultBytes && b.bytes() > leastBudget {
		b.raise()
	}
}

// ownResults keeps this node's results of the commands that it has forwarded. It is safe for concurrent use.
type ownResults struct {
	fetches *semaphore.Weighted // see fetchWindow
	missed  atomic.Uint64       // an index that was not applied in time; the node lags until it is

	mu      sync.Mutex
	results map[Tag][]byte // nil for a command that is not applied yet
}

func newOwnResults() *ownResults {
	return &ownResults{fetches: semaphore.NewWeighted(fetchWindow), results: map[Tag][]byte{}}
}

func (r *ownResults) expect(tag Tag) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.results[tag] = nil
}

func (r *ownResults) forget(tag Tag) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.results, tag)
}

// applied takes the result of each command of a session.
func (r *ownResults) applied(tag Tag, result []byte) {
	if len(result) <= freeResultBytes {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, expected := r.results[tag]; expected {
		r.results[tag] = result
	}
}

// find returns a copy of the result, or nil unless it equals the leader's. A snapshot may have taken this node past the command.
func (r *ownResults) find(tag Tag, w *withheld) []byte {
	r.mu.Lock()
	result := r.results[tag]
	r.mu.Unlock()
	if !w.matches(result) {
		return nil
	}
	return slices.Clone(result) // the session keeps the original
}

// obtain returns a withheld result. took is the time until the receipt, which shows how slow the links and disks are.
func (d *driver) obtain(ctx context.Context, r *route, a ask, w *withheld, took time.Duration) ([]byte, error) {
	began := time.Now()
	lags := d.AppliedIndex() < d.results.missed.Load()
	if !lags && !d.awaitBriefly(ctx, w.index, leastApplyWait+took) {
		// The news of the commit may be queued behind a long response. A fetch would then only fill the link further.
		queued := r.ping(ctx)
		took += 2 * queued
		if !d.awaitBriefly(ctx, w.index, queued) {
			d.results.missed.Store(w.index)
		}
	}
	result := d.results.find(a.tag, w)
	if result == nil || time.Since(began) > took {
		r.budget.raise()
	}
	if result != nil {
		return result, nil
	}
	result, err := d.fetch(ctx, r, a, w)
	if err == nil {
		return result, nil
	}
	// Long results can push a session out of the table. Only this node's state machine can then give the result, also after a failover.
	if retryable(err) {
		d.awaitBriefly(ctx, w.index, forwardTimeout)
	} else {
		_ = d.WaitApplied(ctx, w.index) // find shows the outcome
	}
	if result := d.results.find(a.tag, w); result != nil {
		return result, nil
	}
	// After a plain error, a Proposer would apply the command again in a new session.
	return nil, fmt.Errorf("consensus: the command was applied, but its result is missing: %w", errkind.Unknown(err))
}

// ping returns the time of one round trip to the leader.
func (r *route) ping(ctx context.Context) time.Duration {
	ctx, cancel := r.during(ctx)
	defer cancel()
	sent := time.Now()
	_, _ = askRPC(ctx, r.client, r.leader, ask{verb: verbStatus}) // a fetch would get the same error
	return time.Since(sent)
}

// awaitBriefly reports whether an index is applied within a time. It leaves half of the caller's time for a call to the leader.
func (d *driver) awaitBriefly(ctx context.Context, index uint64, wait time.Duration) bool {
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	return d.WaitApplied(ctx, index) == nil
}

// fetch asks the leader for a withheld result.
func (d *driver) fetch(ctx context.Context, r *route, a ask, w *withheld) ([]byte, error) {
	ctx, cancel := r.during(ctx)
	defer cancel()
	bytes := int64(min(w.bytes, fetchWindow))
	if err := d.results.fetches.Acquire(ctx, bytes); err != nil {
		return nil, fmt.Errorf("%s is %w: %w", r.leader, errUnreachable, err)
	}
	defer d.results.fetches.Release(bytes)
	if result := d.results.find(a.tag, w); result != nil { // this node has caught up meanwhile
		return result, nil
	}
	return askRPC(ctx, r.client, r.leader, a)
}

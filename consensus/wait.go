package consensus

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/rpc"
)

// Waitable is a StateMachine with queries that can wait for a change: a watch, or a place in a queue. See [Watchable].
type Waitable interface {
	coterie.StateMachine
	// Ask parses a query. It returns a nil Question if the query does not wait. Any goroutine may call it.
	Ask(query []byte) Question
	// News reports every change of a key that a Question names.
	News() *News
}

// Question is a long-polling query. Its methods are not called concurrently.
type Question interface {
	// Patience returns the query's maximum wait.
	Patience() time.Duration
	// Look evaluates the query on this replica's current state. If the query should keep waiting, done is false, and Look is
	// called again when one of the returned keys changes.
	Look() (answer []byte, done bool, keys []Span)
	// Query returns the remaining query, assuming that none of the keys has changed since the last Look. For a watch, that is a
	// watch from the next revision. The replica runs it when the maximum wait has elapsed.
	Query() []byte
}

// Waiter is a Replica with long-polling reads, which may outlast the timeout of its other calls.
type Waiter interface {
	Replica
	// Wait is Read for a query that may block for up to maxWait.
	Wait(ctx context.Context, query []byte, maxWait time.Duration) ([]byte, error)
}

// Watchable wraps a replica so that Read supports the long-polling queries of a [Waitable]. The local store wakes such a query
// when one of its keys changes. Pass the result to local clients, and to [Serve] for remote clients. store must be the
// replica's state machine.
//
// A waiting query costs about 10 KiB of memory. It uses no CPU until one of its keys changes, and does not count against an
// rpc.Server's concurrency limit. After its maximum wait, or after a second without a leader, the query becomes an ordinary
// Read. A partitioned replica then returns an error, and its watchers fail over. They also fail over at once when the
// rpc.Server shuts down.
func Watchable(replica Replica, store Waitable) Waiter {
	w := &watchable{Replica: replica, store: store}
	w.leaderWatcher, _ = replica.(leaderWatcher)
	return w
}

type watchable struct {
	Replica
	store         Waitable
	leaderWatcher leaderWatcher // nil if the replica cannot tell
}

// leaderWatcher is a Driver, and each Node that embeds one.
type leaderWatcher interface {
	// currentLeader returns the leader, empty if there is none, and a context that ends when there is another one.
	currentLeader() (coterie.NodeID, context.Context)
}

func (d *driver) currentLeader() (coterie.NodeID, context.Context) {
	return d.view.currentLeader()
}

// WaitLeader returns the leader as soon as this node knows one. A new cluster has none until its first election, so Propose
// fails before. Another node may lead by the next call; a [Proposer] follows such changes.
// It returns the error of ctx, or coterie.ErrClosed.
func (d *driver) WaitLeader(ctx context.Context) (coterie.NodeID, error) {
	for {
		leader, leadership := d.currentLeader()
		if leadership.Err() == nil && leader != "" {
			return leader, nil
		}
		select {
		case <-leadership.Done():
			if _, next := d.currentLeader(); next == leadership { // the driver stops
				return "", coterie.ErrClosed
			}
		case <-ctx.Done():
			return "", fmt.Errorf("consensus: no leader is known; check that a majority of the members is running, or all members of a new cluster: %w", ctx.Err())
		}
	}
}

// withoutLeader is how long a query waits while no leader is known.
const withoutLeader = time.Second

// Read answers a query linearizably. A query that waits is answered from the state of this node.
func (w *watchable) Read(ctx context.Context, query []byte) ([]byte, error) {
	q := w.store.Ask(query)
	// An ordinary query must go through the replica. The local store may lack a write that the leader has acknowledged.
	if q == nil {
		return w.Replica.Read(ctx, query)
	}
	answer, rest := w.await(ctx, q)
	if err := ctx.Err(); err != nil && rest != nil {
		return nil, err
	}
	// Only the replica can confirm that there is no news. A node that is cut off would report none while the others commit writes.
	if rest != nil {
		return w.Replica.Read(ctx, rest)
	}
	return answer, nil
}

// Wait is Read: the query says how long it can wait.
func (w *watchable) Wait(ctx context.Context, query []byte, _ time.Duration) ([]byte, error) {
	return w.Read(ctx, query)
}

// await waits for an answer that is worth it. If none comes in time, it returns the query that is left.
func (w *watchable) await(ctx context.Context, q Question) (answer, rest []byte) {
	answer, done, keys := q.Look()
	if done {
		return answer, nil
	}
	defer rpc.Waiting(ctx)()
	news := w.store.News()
	me := make(sleeper, 1)
	news.add(me, keys)
	defer func() { news.remove(me, keys) }()
	end := time.Now().Add(q.Patience())
	timer := time.NewTimer(q.Patience())
	defer timer.Stop()
	for {
		// Again after each change of keys: a change before News knew the keys has not woken this call.
		for same := false; !same; {
			var next []Span
			answer, done, next = q.Look()
			if done {
				return answer, nil
			}
			same = slices.Equal(next, keys)
			// A change of a key that News does not know would wake nobody. The rest of a watch would begin behind that change, and miss it.
			if !same {
				news.remove(me, keys)
				news.add(me, next)
				keys = next
			}
		}
		over := false
		select {
		case <-me:
		case <-w.limit(timer, end):
			over = w.stopped()
		case <-timer.C:
			over = true
		case <-ctx.Done():
			return nil, q.Query()
		}
		if !over {
			continue
		}
		// Suppose that a key changes between the last Look and Query. The rest of a watch would begin behind that change, and miss it.
		if rest := q.Query(); len(me) == 0 {
			return nil, rest
		}
		timer.Reset(0) // a key has changed: look once more
	}
}

// stopped reports whether the replica has ended, so that no other leader will come.
func (w *watchable) stopped() bool {
	_, leadership := w.leaderWatcher.currentLeader()
	return leadership.Err() != nil
}

// limit sets the timer for the end of a wait, which is soon if there is no leader. The result is closed when the leader changes.
func (w *watchable) limit(timer *time.Timer, end time.Time) <-chan struct{} {
	if w.leaderWatcher == nil {
		return nil
	}
	leader, leadership := w.leaderWatcher.currentLeader()
	left := time.Until(end)
	if leader == "" {
		left = min(left, withoutLeader)
	}
	timer.Reset(left)
	return leadership.Done()
}

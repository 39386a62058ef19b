package consensus

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/rpc"
)

// Waitable is a StateMachine with queries that can wait for a change: a watch, or a place in a queue. See Watchable.
type Waitable interface {
	coterie.StateMachine
	// Ask takes a query. If the query does not wait, the Question is nil. Any goroutine may call it.
	Ask(query []byte) Question
	// News reports every change of a key that a Question names.
	News() *News
}

// Question is a query that can wait. One goroutine at a time calls its methods.
type Question interface {
	// Patience is how long the query can wait.
	Patience() time.Duration
	// Look answers from the present state of this replica. If the answer is not worth the end of the wait, done is false,
	// and a change of these keys can make another one.
	Look() (answer []byte, done bool, keys []Span)
	// Query returns the rest of the query, under the condition that none of the keys has changed since the last Look. For a
	// watch this is a watch from the next revision on. The replica answers it when the patience is at its end.
	Query() []byte
}

// Waiter is a Replica whose reads may wait longer than its other calls last.
type Waiter interface {
	Replica
	// Wait is Read for a query that can wait for so long.
	Wait(ctx context.Context, query []byte, patience time.Duration) ([]byte, error)
}

// Watchable is a replica whose Read waits: a query of a Waitable is answered when there is news, by the store of this node,
// and not by polling. Give it to clients on the node itself, and to Serve for clients far away. store must be the state
// machine of the replica.
//
// A waiting query costs about 10 KiB of memory. It costs no time until one of its keys changes, and it takes no place among
// the running calls of an rpc.Server. When its patience is at its end, or when no leader is known for a second, the query
// goes to the replica itself. A replica that is cut off from the others then returns an error, and its watchers go elsewhere.
// They also go elsewhere at once when the rpc.Server shuts down.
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
			return "", fmt.Errorf("consensus: no leader is known; check that a majority of the members runs, or all of a new cluster: %w", ctx.Err())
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

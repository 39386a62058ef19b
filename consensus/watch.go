package consensus

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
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
	Look() (result []byte, done bool, keys []Span)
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
	// currentLeader returns the leader, empty if there is none, and a context that is cancelled when there is another one.
	currentLeader() (coterie.NodeID, context.Context)
	// explain adds the known cause to an error that names no leader.
	explain(err error) error
}

func (d *driver) currentLeader() (coterie.NodeID, context.Context) {
	return d.view.currentLeader()
}

// leaderlessAdvice names the usual causes when a wait for a leader ends in vain.
const leaderlessAdvice = "check that a majority of the members is running, or all members of a new cluster"

// WaitLeader returns the leader as soon as this node knows one. A new cluster has none until its first election, so Propose
// fails before. Another node may lead by the next call; a [Proposer] follows such changes.
// It returns the error of ctx, or coterie.ErrClosed. A removed node waits too, because it may be added again. Its error also
// matches the ErrRemoved of Raft or Paxos.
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
			if d.shared != nil {
				if removed := d.shared.Removed.Load(); removed != nil {
					return "", fmt.Errorf("%w: %w", *removed, ctx.Err())
				}
			}
			if old := d.shared.TooOld(); old != nil {
				return "", fmt.Errorf("consensus: no leader is known; %w: %w", old, ctx.Err())
			}
			return "", fmt.Errorf("consensus: no leader is known; %s: %w", leaderlessAdvice, ctx.Err())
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
	response, rest := w.await(ctx, q)
	if err := ctx.Err(); err != nil && rest != nil {
		return nil, err
	}
	// Only the replica can confirm that there is no news. A node that is cut off would report none while the others commit writes.
	if rest != nil {
		return w.Replica.Read(ctx, rest)
	}
	return response, nil
}

// Wait is Read: the query says how long it can wait.
func (w *watchable) Wait(ctx context.Context, query []byte, _ time.Duration) ([]byte, error) {
	return w.Read(ctx, query)
}

// await waits for a response that is worth it. If none comes in time, it returns the query that is left.
func (w *watchable) await(ctx context.Context, q Question) (response, rest []byte) {
	response, done, keys := q.Look()
	if done {
		return response, nil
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
			response, done, next = q.Look()
			if done {
				return response, nil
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

// Span is the key range from From, inclusive, to To, exclusive. An empty To means no upper bound.
type Span struct {
	From, To string
}

// News notifies the calls that wait for keys to change. A [Waitable] store has a News, and reports each change to it. A
// report's cost is linear in the calls that it wakes, and logarithmic in the number of spans. The zero value is ready to use.
// Its methods are safe for concurrent use.
type News struct {
	mu   sync.Mutex // guards root and the nodes below it
	root *interest
}

// Changed wakes the calls that wait for the key.
func (n *News) Changed(key string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.root.wake(key)
}

// AllChanged wakes all calls. Use it when the state was replaced, or when very many keys have changed.
func (n *News) AllChanged() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.root.wakeAll()
}

// sleeper is a waiting call. A value in the channel wakes it, and it looks again. The channel has room for one value.
type sleeper chan struct{}

func (s sleeper) wake() {
	select {
	case s <- struct{}{}:
	default:
	}
}

func (n *News) add(s sleeper, spans []Span) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, span := range spans {
		n.root = n.root.add(span, s)
	}
}

func (n *News) remove(s sleeper, spans []Span) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, span := range spans {
		n.root = n.root.remove(span, s)
	}
}

// interest is a node of an interval tree: a treap by span, in which each node knows the last end in its subtree (Cormen et
// al., Introduction to Algorithms, §14.3).
type interest struct {
	span        Span
	sleepers    map[sleeper]struct{}
	priority    uint64
	last        end // the largest To of the subtree
	left, right *interest
}

// end is a Span's To.
type end string

// after reports whether a key lies before the end. See interest.wake for the failure after a wrong false.
func (e end) after(key string) bool { return e == "" || key < string(e) }

// max returns the later end. With the earlier end, a watch could miss a change; see interest.wake.
func (e end) max(f end) end {
	if e == "" || f != "" && e > f {
		return e
	}
	return f
}

func (s Span) compare(t Span) int {
	switch {
	case s == t:
		return 0
	case s.From < t.From, s.From == t.From && s.To < t.To:
		return -1
	}
	return 1
}

// update sets what a node knows of its subtree.
func (i *interest) update() *interest {
	i.last = end(i.span.To)
	for _, child := range [...]*interest{i.left, i.right} {
		if child != nil {
			i.last = i.last.max(child.last)
		}
	}
	return i
}

func (i *interest) add(span Span, s sleeper) *interest {
	if i == nil {
		return (&interest{span: span, sleepers: map[sleeper]struct{}{s: {}}, priority: rand.Uint64()}).update()
	}
	switch c := span.compare(i.span); {
	case c == 0:
		i.sleepers[s] = struct{}{}
		return i
	case c < 0:
		i.left = i.left.add(span, s)
		if i.left.priority > i.priority {
			return i.rotateRight()
		}
	default:
		i.right = i.right.add(span, s)
		if i.right.priority > i.priority {
			return i.rotateLeft()
		}
	}
	return i.update()
}

func (i *interest) rotateRight() *interest {
	top := i.left
	i.left = top.right
	top.right = i
	i.update()
	return top.update()
}

func (i *interest) rotateLeft() *interest {
	top := i.right
	i.right = top.left
	top.left = i
	i.update()
	return top.update()
}

func (i *interest) remove(span Span, s sleeper) *interest {
	if i == nil {
		return nil
	}
	switch c := span.compare(i.span); {
	case c < 0:
		i.left = i.left.remove(span, s)
	case c > 0:
		i.right = i.right.remove(span, s)
	default:
		delete(i.sleepers, s)
		if len(i.sleepers) == 0 {
			return joinInterests(i.left, i.right)
		}
	}
	return i.update()
}

// joinInterests returns the tree of both; every span of a is before every span of b.
func joinInterests(a, b *interest) *interest {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	case a.priority > b.priority:
		a.right = joinInterests(a.right, b)
		return a.update()
	}
	b.left = joinInterests(a, b.left)
	return b.update()
}

// wake wakes each call whose span has the key. A watch that slept on would continue behind the change, and would never report it.
func (i *interest) wake(key string) {
	if i == nil || !i.last.after(key) {
		return
	}
	i.left.wake(key)
	if i.span.From > key {
		return // as are all to the right
	}
	if end(i.span.To).after(key) {
		for s := range i.sleepers {
			s.wake()
		}
	}
	i.right.wake(key)
}

func (i *interest) wakeAll() {
	if i == nil {
		return
	}
	i.left.wakeAll()
	for s := range i.sleepers {
		s.wake()
	}
	i.right.wakeAll()
}

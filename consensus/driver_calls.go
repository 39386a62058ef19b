package consensus

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/internal/deadline"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/waiting"
)

// Read runs a linearizable query. Concurrent reads share one round of the protocol. If ctx is done first, the error is
// ctx.Err(). The caller may reuse query after the call.
func (d *driver) Read(ctx context.Context, query []byte) ([]byte, error) {
	return d.read(ctx, query, nil)
}

func (d *driver) read(ctx context.Context, query []byte, inspect func(*machine) error) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	w := d.waiters.Get().(*waiter)
	w.inspect = inspect
	if err := d.askRead(query, w); err != nil {
		d.waiters.Put(w)
		return nil, err
	}
	return d.awaitRead(ctx, w)
}

// askRead is ask for a query.
func (d *driver) askRead(query []byte, w *waiter) error {
	first, err := d.intake.read(query, w)
	if first {
		d.postDrain()
	}
	d.gather.release() // a read needs no sync, so it gains nothing by a wait
	return err
}

func (d *driver) awaitRead(ctx context.Context, w *waiter) ([]byte, error) {
	select {
	case o := <-w.response:
		d.waiters.Put(w)
		return o.Result, o.Err
	// The waiter must not return to the pool. Another call would take it, and would get the stale response to this read.
	case <-ctx.Done():
		return nil, ctx.Err() // the waiter is left to its response
	}
}

// ReadStale runs a query on this node's local state. That state has each write that was acknowledged more than maxAge before
// the call. The bound also holds on a follower that lags, and on a leader that is partitioned.
//
// A linearizable read proves the age, and later calls share that proof. So the first call costs a Read, and can fail as Read does.
// Further calls renew the proof in the background, four times in maxAge. Without a leader they succeed until the proof is too old.
//
// A maxAge of math.MaxInt64 sets no bound, so a new node or a witness reads from an empty state. After a restart, a [Durable]
// state machine serves reads only when the log has reached its database again. That may need a leader.
func (d *driver) ReadStale(ctx context.Context, query []byte, maxAge time.Duration) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	now := time.Now()
	// The proof counts from the question. A late response would otherwise attest a state without the writes since then.
	prove := func(*machine) error {
		d.freshness.prove(now)
		return nil
	}
	fresh, renew := d.freshness.check(now, maxAge)
	switch {
	case !fresh:
		if err := d.inspect(ctx, prove); err != nil {
			return nil, err
		}
	case renew:
		_ = d.askRead(nil, &waiter{response: make(chan Outcome, 1), inspect: prove}) // a later call asks again
	}
	w := d.waiters.Get().(*waiter)
	w.inspect = nil
	id, err := d.intake.readLocal(query, w)
	if err != nil {
		return nil, err
	}
	m := d.run.machine
	d.run.Put(func() { m.ReadAt(ReadAt{ID: id, Index: m.app.Reached()}) })
	return d.awaitRead(ctx, w)
}

// freshness knows the age of the local state. It is safe for concurrent use.
//
// Invariant: the state has all writes that were acknowledged before proven.
type freshness struct {
	mu     sync.Mutex
	proven time.Time
	asked  time.Time // the last request for a proof
}

// check reports whether the state is young enough, and whether the caller must ask for the next proof.
// It uses both clocks, or a machine that was suspended would serve the state from before its sleep.
func (f *freshness) check(now time.Time, maxAge time.Duration) (fresh, renew bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	renew = deadline.Elapsed(f.asked, now) > maxAge/4
	if renew {
		f.asked = now
	}
	// A coarse clock can give two calls one time. Without the test for 0, the second call would miss a write between them.
	return maxAge > 0 && deadline.Elapsed(f.proven, now) <= maxAge, renew
}

func (f *freshness) prove(at time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if at.After(f.proven) {
		f.proven = at
	}
}

// The next four calls count entries as the state machine does, in Entry.Index. After a restore that is more than in Status.

// ProposeIndexed is Propose that also returns the Entry.Index of the command. Give the index to [Driver.WaitApplied] on another node,
// to read your own write there. With a [Proposer], let the state machine put the index into its result.
func (d *driver) ProposeIndexed(ctx context.Context, command []byte) (result []byte, index uint64, err error) {
	o, err := d.propose(ctx, &envelope{kind: kindPlain, body: command})
	return o.Result, o.Index, err
}

// Barrier commits an entry that the state machine does not see, and returns its index, counted as Entry.Index. Call it on the leader.
// Each command that Raft had accepted before has then been applied here, or never will be. In Paxos that holds for the commands
// of the current leadership, and for all acknowledged commands. The errors are the same as for Propose.
func (d *driver) Barrier(ctx context.Context) (index uint64, err error) {
	// The session 0 is never open, so its end changes nothing in any release.
	o, err := d.propose(ctx, &envelope{kind: kindEnd})
	return o.Index, err
}

// AppliedIndex returns the last index that this node has applied, counted as Entry.Index.
// After a restore or a recovery it is above Status.Applied, which counts the entries of the log.
func (d *driver) AppliedIndex() uint64 { return d.indexWaits.current() }

// WaitApplied waits until [Driver.AppliedIndex] is at least index. It asks no other node.
// It returns the error of ctx, or coterie.ErrClosed.
func (d *driver) WaitApplied(ctx context.Context, index uint64) error {
	w := d.indexWaits.enter(index)
	if w == nil {
		return nil
	}
	defer d.indexWaits.leave(w)
	select {
	case <-w.reached:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("consensus: this node has applied entry %d, but not yet entry %d: %w", d.AppliedIndex(), index, ctx.Err())
	case <-d.Done():
		return d.run.Cause()
	}
}

// indexWaits wakes each call when its index is applied, and no other call. It is safe for concurrent use.
//
// Invariant: waits is sorted, and each of its elements has callers and an index above applied.
type indexWaits struct {
	mu      sync.Mutex
	applied uint64
	waits   []*indexWait
}

type indexWait struct {
	index   uint64
	callers int
	reached chan struct{}
}

func (q *indexWaits) current() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.applied
}

// enter returns nil if the index is applied.
func (q *indexWaits) enter(index uint64) *indexWait {
	q.mu.Lock()
	defer q.mu.Unlock()
	// A caller that went on before its index would read a state without its own write.
	if index <= q.applied {
		return nil
	}
	at, found := q.find(index)
	if !found {
		q.waits = slices.Insert(q.waits, at, &indexWait{index: index, reached: make(chan struct{})})
	}
	q.waits[at].callers++
	return q.waits[at]
}

func (q *indexWaits) leave(w *indexWait) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w.callers--
	if at, found := q.find(w.index); found && w.callers == 0 {
		q.waits = slices.Delete(q.waits, at, at+1)
	}
}

func (q *indexWaits) find(index uint64) (at int, found bool) {
	return slices.BinarySearchFunc(q.waits, index, func(w *indexWait, index uint64) int { return cmp.Compare(w.index, index) })
}

// advance wakes the calls through an index. See enter for the stale read after an earlier wake.
func (q *indexWaits) advance(applied uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.applied = applied
	for len(q.waits) > 0 && q.waits[0].index <= applied {
		close(q.waits[0].reached)
		q.waits[0] = nil
		q.waits = q.waits[1:]
	}
}

// calls are the calls of Call that have no response yet.
type calls struct {
	waiting.Calls[uint64, error]
	last atomic.Uint64 // the id of the newest call
}

// Call runs an asynchronous operation of the protocol, such as a membership change. It runs f with the core, as [Driver.Do]
// does, and returns the error of the [Done] event with that id. If ctx is done or the node stops before that event, the error
// also wraps [coterie.ErrUnknownOutcome]. If f has not run, the error is the same as for Do.
func (d *Driver[C]) Call(ctx context.Context, f func(now time.Time, core C, id uint64)) error {
	id := d.calls.last.Add(1)
	response := d.calls.Add(id)
	defer d.calls.Forget(id)
	if err := d.Do(ctx, func(now time.Time, core C) { f(now, core, id) }); err != nil {
		return err
	}
	outcome, err := waiting.Await(ctx, d.Done(), response)
	// The core has the call. After a plain error, an operator would rely on the old members while the change still commits.
	if err != nil {
		return errkind.Unknown(err)
	}
	return outcome
}

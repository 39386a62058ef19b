package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/deadline"
)

// Read runs a linearizable query. Concurrent reads share one round of the protocol. If ctx is done first, the error is
// ctx.Err(). The caller may reuse query after the call.
func (d *driver) Read(ctx context.Context, query []byte) ([]byte, error) {
	return d.read(ctx, query, nil)
}

func (d *driver) read(ctx context.Context, query []byte, inspect func(*Machine) error) ([]byte, error) {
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
	case o := <-w.answer:
		d.waiters.Put(w)
		return o.Result, o.Err
	// The waiter must not return to the pool. Another call would take it, and would get the stale answer to this read.
	case <-ctx.Done():
		return nil, ctx.Err() // the waiter is left to its answer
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
	// The proof counts from the question. A late answer would otherwise attest a state without the writes since then.
	prove := func(*Machine) error {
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
		_ = d.askRead(nil, &waiter{answer: make(chan Outcome, 1), inspect: prove}) // a later call asks again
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

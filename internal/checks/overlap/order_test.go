package overlap

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/txn"
)

// table is a resource in which each client has a row with a lock. Prepare votes No if that lock is still held after maxWait.
type table struct {
	*trial
	maxWait time.Duration
	clients *sync.Map // the client of each txn.ID
	locks   []chan struct{}
	pool    chan struct{} // the connections in use
}

// query takes one of the few connections. A Prepare holds none while it waits for its lock.
func (r *table) query() {
	r.pool <- struct{}{}
	r.work()
	<-r.pool
}

func newTable(t *trial, maxWait time.Duration, clients *sync.Map) *table {
	r := &table{trial: t, maxWait: maxWait, clients: clients, pool: make(chan struct{}, 4)}
	for range callers {
		r.locks = append(r.locks, make(chan struct{}, 1))
	}
	return r
}

func (r *table) lock(id txn.ID) chan struct{} {
	client, _ := r.clients.Load(id)
	return r.locks[client.(int)]
}

func (r *table) Prepare(_ context.Context, id txn.ID) (txn.Vote, error) {
	select {
	case r.lock(id) <- struct{}{}:
		r.query()
		return txn.Yes, nil
	case <-time.After(r.maxWait):
		return txn.No, nil
	}
}

func (r *table) Commit(_ context.Context, id txn.ID) error {
	r.query()
	<-r.lock(id)
	return nil
}

// Abort leaves the lock held, because the test has failed by then.
func (r *table) Abort(context.Context, txn.ID) error { return nil }

// requireNoAborts lets each client commit on its own row, one transaction after another.
func requireNoAborts(t *testing.T, clients int, maxWait time.Duration) {
	for name, start := range map[string]commitProtocol{"twophase": startTwoPhase, "paxoscommit": startPaxosCommit} {
		for _, callbackTime := range []time.Duration{50 * us, 400 * us, 900 * us} {
			t.Run(fmt.Sprint(name, "/", callbackTime), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					tr, owners := &trial{T: t, callbackTime: callbackTime}, new(sync.Map)
					run := start(tr, func() txn.Participant { return newTable(tr, maxWait, owners) })
					var running errgroup.Group
					for client := range clients {
						running.Go(func() error { return commitInLoop(t.Context(), run, client, owners) })
					}
					require.NoError(t, running.Wait())
				})
			})
		}
	}
}

func commitInLoop(ctx context.Context, run runFunc, client int, owners *sync.Map) (err error) {
	for i := 0; i < 100 && err == nil; i++ {
		err = run(ctx, participants, func(_ context.Context, id txn.ID) error {
			owners.Store(id, client)
			return nil
		})
	}
	return err
}

// Run returns before the participants commit. Even so, the next transaction of a lone client does not meet the lock of its last one.
func TestPrepareDoesNotOvertakeAFastCommit(t *testing.T) { requireNoAborts(t, 1, time.Nanosecond) }

// This is the advice of txn.Participant.
func TestBoundedWaitForALockAvoidsAbortsUnderLoad(t *testing.T) {
	requireNoAborts(t, callers, 100*time.Millisecond)
}

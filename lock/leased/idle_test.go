package leased

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/transport/rpc"
)

// unusual differs from Config.TTL, and outlasts the delays of these tests without a renewal.
var unusual = lock.Options{TTL: 10 * time.Minute}

func requireLeases(t *testing.T, c *Client, want int) {
	t.Helper()
	status, err := c.kv.Status(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, want, status.Leases)
	c.mu.Lock()
	defer c.mu.Unlock()
	require.Len(t, c.sessions, want)
}

func (f *follower) delayNext(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.delay = func() { time.Sleep(d) }
}

func lockOnce(t *testing.T, c *Client, o lock.Options) {
	t.Helper()
	require.NoError(t, mustAcquire(t, c, "x", o).Release(t.Context()))
}

func TestOnlyTheLeaseOfTheDefaultTTLOutlastsItsUse(t *testing.T) {
	runCluster(t, 1, false, func(t *testing.T, c *cluster) {
		a, _ := c.client(Config{})
		defer a.Close()
		lockOnce(t, a, lock.Options{})
		for i := range time.Duration(10) {
			lockOnce(t, a, lock.Options{TTL: time.Minute + i})
			l, err := a.TryAcquire(t.Context(), "x", lock.Options{TTL: time.Hour + i})
			require.NoError(t, err)
			_, err = a.TryAcquire(t.Context(), "x", lock.Options{TTL: time.Second + i})
			require.ErrorIs(t, err, lock.ErrBusy)
			require.NoError(t, l.Release(t.Context()))
		}
		requireLeases(t, a, 31)
		time.Sleep(2*idleTime + time.Second)
		requireLeases(t, a, 1)
		lockOnce(t, a, lock.Options{TTL: time.Minute})
		require.Zero(t, a.Metrics().Lost)
	})
}

func TestALoopKeepsItsLease(t *testing.T) {
	runCluster(t, 1, false, func(t *testing.T, c *cluster) {
		a, link := c.client(Config{})
		defer a.Close()
		lockOnce(t, a, unusual)
		before := link.asks.Load()
		for range 10 {
			time.Sleep(idleTime - time.Second)
			lockOnce(t, a, unusual)
		}
		require.EqualValues(t, 20, link.asks.Load()-before)
	})
}

func TestACallAtTheMomentOfRetirementGetsALiveLease(t *testing.T) {
	runCluster(t, 1, false, func(t *testing.T, c *cluster) {
		a, _ := c.client(Config{})
		defer a.Close()
		for range 10 {
			lockOnce(t, a, unusual)
			time.Sleep(2 * idleTime)
			l, err := a.TryAcquire(t.Context(), "x", unusual)
			require.NoError(t, err)
			time.Sleep(idleTime)
			require.NoError(t, l.Release(t.Context()))
		}
	})
}

// Each case begins a use that lasts for a minute.
func TestALeaseEndsOnlyAfterItsUse(t *testing.T) {
	for name, begin := range map[string]func(t *testing.T, a *Client, link *follower){
		"holder": func(t *testing.T, a *Client, _ *follower) {
			l := mustAcquire(t, a, "x", unusual)
			time.AfterFunc(time.Minute, func() { assert.NoError(t, l.Release(t.Context())) })
		},
		"waiter": func(t *testing.T, a *Client, _ *follower) {
			l := mustAcquire(t, a, "x", lock.Options{})
			time.AfterFunc(time.Minute, func() { assert.NoError(t, l.Release(t.Context())) })
			go func() {
				assert.NoError(t, lock.Do(t.Context(), a, "x", unusual, func(context.Context, uint64) error { return nil }))
			}()
		},
		"acquire with an unknown outcome": func(t *testing.T, a *Client, link *follower) {
			link.delayNext(time.Minute)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := a.Acquire(ctx, "x", unusual)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		},
		"removal of a waiter": func(t *testing.T, a *Client, link *follower) {
			mustAcquire(t, a, "x", lock.Options{})
			time.AfterFunc(time.Second/2, func() { link.delayNext(time.Minute) })
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := a.Acquire(ctx, "x", unusual)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		},
		"release in the background": func(t *testing.T, a *Client, link *follower) {
			l := mustAcquire(t, a, "x", unusual)
			link.delayNext(time.Minute)
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			require.ErrorIs(t, l.Release(ctx), context.Canceled)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 1, false, func(t *testing.T, c *cluster) {
				a, link := c.client(Config{TTL: time.Hour})
				defer a.Close()
				lockOnce(t, a, lock.Options{})
				lockOnce(t, a, unusual)
				first := a.sessions[unusual.TTL]
				begin(t, a, link)
				time.Sleep(time.Minute - time.Second)
				require.NoError(t, first.lease.Err())
				time.Sleep(3 * idleTime)
				requireLeases(t, a, 1)
			})
		})
	}
}

func TestReleaseAgainAfterRetirementReportsNoLoss(t *testing.T) {
	runCluster(t, 1, false, func(t *testing.T, c *cluster) {
		c.leader()
		var reject atomic.Bool
		b, err := New(Config{Replica: kv.Guard(kv.Watchable(c.leading()), func(context.Context, []kv.Span, []kv.Span) error {
			return map[bool]error{true: rpc.ErrUnauthenticated}[reject.Swap(false)]
		})})
		require.NoError(t, err)
		defer b.Close()
		l := mustAcquire(t, b, "x", unusual)
		reject.Store(true)
		require.ErrorIs(t, l.Release(t.Context()), rpc.ErrUnauthenticated)
		time.Sleep(3 * idleTime)
		requireLeases(t, b, 0)
		require.NoError(t, l.Release(t.Context()))
	})
}

func TestALostLeaseIsForgottenButItsHolderKeepsTheDrift(t *testing.T) {
	runCluster(t, 1, false, func(t *testing.T, c *cluster) {
		a, link := c.client(Config{TTL: time.Hour, Drift: time.Minute})
		defer a.Close()
		l := mustAcquire(t, a, "x", lock.Options{TTL: 2 * time.Minute})
		link.cut.Store(true)
		<-l.Lost()
		link.cut.Store(false)
		time.Sleep(time.Minute - time.Second)
		requireLeases(t, a, 1)
		time.Sleep(2 * time.Minute)
		requireLeases(t, a, 0)
	})
}

func TestAFailedRevocationIsRepeated(t *testing.T) {
	for _, byClose := range []bool{false, true} {
		runCluster(t, 1, false, func(t *testing.T, c *cluster) {
			observer, _ := c.client(Config{})
			defer observer.Close()
			a, link := c.client(Config{})
			defer a.Close()
			lockOnce(t, a, unusual)
			link.cut.Store(true)
			time.Sleep(2*idleTime + closeTimeout + time.Second)
			link.cut.Store(false)
			if byClose {
				require.NoError(t, a.Close())
			} else {
				time.Sleep(2 * idleTime)
				require.Empty(t, a.retiring)
			}
			requireLeases(t, observer, 0)
		})
	}
}

package leased

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/lock"
)

func TestMetricsShowWaitersAndLostLocks(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *cluster) {
		holder, link := c.client(Config{})
		defer holder.Close()
		waiter, _ := c.client(Config{})
		defer waiter.Close()
		held := mustAcquire(t, holder, "x", lock.Options{})
		_, err := waiter.TryAcquire(t.Context(), "x", lock.Options{})
		require.ErrorIs(t, err, lock.ErrBusy)
		acquired := make(chan struct{})
		go func() {
			defer close(acquired)
			_, err := waiter.Acquire(t.Context(), "x", lock.Options{})
			assert.NoError(t, err)
		}()
		time.Sleep(time.Second)
		require.Equal(t, Metrics{Waiting: 1, OldestAge: time.Second, Busy: 1}, waiter.Metrics())
		require.Equal(t, 1, holder.Metrics().Held)

		link.cut.Store(true)
		<-held.Lost()
		<-acquired
		synctest.Wait()
		link.cut.Store(false)
		m := holder.Metrics()
		require.Equal(t, Metrics{Acquired: 1, Lost: 1, Wait: m.Wait}, m)
		m = waiter.Metrics()
		require.Equal(t, Metrics{Held: 1, Acquired: 1, Busy: 1, Wait: m.Wait}, m)
		require.Greater(t, m.Wait.SumSeconds(), 5.0)
	})
}

func TestCloseLosesNoLock(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *cluster) {
		holder, _ := c.client(Config{})
		mustAcquire(t, holder, "x", lock.Options{})
		require.NoError(t, holder.Close())
		require.Zero(t, holder.Metrics().Lost)
	})
}

package sqllock

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock"
)

func take(tb testing.TB, c *Client) *lock.Lease {
	tb.Helper()
	lease, err := c.TryAcquire(tb.Context(), "job", lock.Options{})
	require.NoError(tb, err)
	return lease
}

func withFaults(t *testing.T, faults []fault, test func(t *testing.T, m *memoryTable, c *Client)) {
	synctest.Test(t, func(t *testing.T) {
		m := &memoryTable{faults: faults}
		test(t, m, m.client(t))
	})
}

// A lease is valid only while the table has its token, and ends a fifth of the TTL before the table's lease.
func TestTableCoversEachValidLease(t *testing.T) {
	testsize.Checks(t, 100, 1000)
	delays := rapid.SampledFrom([]time.Duration{0, 0, time.Second, 3 * time.Second, 7 * time.Second, 2 * defaultTTL})
	faults := rapid.Custom(func(rt *rapid.T) fault {
		return fault{delays.Draw(rt, "request"), delays.Draw(rt, "response"), rapid.IntRange(0, 3).Draw(rt, "broken") == 3}
	})
	rapid.Check(t, func(rt *rapid.T) {
		uncovered := 0
		instances := rapid.IntRange(1, 3).Draw(rt, "instances")
		withFaults(t, rapid.SliceOfN(faults, 10, 60).Draw(rt, "faults"), func(t *testing.T, m *memoryTable, _ *Client) {
			work := func(c *Client) error {
				lease, err := c.Acquire(t.Context(), "job", lock.Options{})
				if err != nil {
					return err
				}
				for range 15 {
					m.mu.Lock()
					covered := m.holder != 0 && m.token == int64(lease.Token()) && m.expires.Sub(lease.Expires()) >= defaultTTL/5
					if lease.Err() == nil && !covered {
						uncovered++
					}
					m.mu.Unlock()
					time.Sleep(time.Second)
				}
				return lease.Release(t.Context())
			}
			var all sync.WaitGroup
			for range instances {
				all.Go(func() {
					for c := m.client(t); work(c) != nil; {
						time.Sleep(time.Second) // each instance succeeds once the faults end
					}
				})
			}
			all.Wait()
		})
		require.Zero(rt, uncovered)
	})
}

// cirello-io/pglock#40 and #175: neither a failed renewal nor the context of Acquire ends a lease.
func TestLeaseSurvivesFailedRenewals(t *testing.T) {
	withFaults(t, []fault{{}, {Request: time.Hour}, {Broken: true}}, func(t *testing.T, _ *memoryTable, c *Client) {
		ctx, cancel := context.WithCancel(t.Context())
		lease, err := c.Acquire(ctx, "job", lock.Options{})
		cancel()
		require.NoError(t, err)
		time.Sleep(10 * defaultTTL)
		require.NoError(t, lease.Release(t.Context()))
	})
}

// cirello-io/pglock#18: a holder that cannot renew must learn of its loss.
func TestBusyPoolCostsTheLease(t *testing.T) {
	withFaults(t, nil, func(t *testing.T, m *memoryTable, c *Client) {
		lease := take(t, c)
		for range 2 {
			conn, err := c.cfg.DB.Conn(t.Context())
			require.NoError(t, err)
			defer conn.Close()
		}
		_, err := m.client(t).Acquire(t.Context(), "job", lock.Options{})
		require.NoError(t, err)
		require.ErrorIs(t, lease.Err(), lock.ErrLost)
		require.ErrorIs(t, lease.Release(t.Context()), lock.ErrLost)
	})
}

func TestAbandonedGrantIsReleased(t *testing.T) {
	for _, f := range []fault{{Request: 2 * time.Second}, {Broken: true}} {
		withFaults(t, []fault{f}, func(t *testing.T, _ *memoryTable, c *Client) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := c.TryAcquire(ctx, "job", lock.Options{})
			require.Error(t, err)
			time.Sleep(2 * time.Second)
			take(t, c)
		})
	}
}

func TestReleaseWithACancelledContext(t *testing.T) {
	withFaults(t, nil, func(t *testing.T, _ *memoryTable, c *Client) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, take(t, c).Release(ctx), context.Canceled)
		synctest.Wait()
		take(t, c)
	})
}

func TestAcquireReturnsALastingError(t *testing.T) {
	withFaults(t, slices.Repeat([]fault{{Broken: true}}, 1000), func(t *testing.T, _ *memoryTable, c *Client) {
		began := time.Now()
		_, err := c.Acquire(t.Context(), "job", lock.Options{})
		require.ErrorIs(t, err, errBroken)
		require.WithinDuration(t, began.Add(defaultTTL), time.Now(), time.Second)
	})
}

func TestWaitersShareOnePollUntilClose(t *testing.T) {
	withFaults(t, nil, func(t *testing.T, m *memoryTable, c *Client) {
		lease := take(t, c)
		var waiters sync.WaitGroup
		for range 100 {
			waiters.Go(func() {
				_, err := c.Acquire(t.Context(), "job", lock.Options{})
				assert.ErrorIs(t, err, coterie.ErrClosed)
			})
		}
		time.Sleep(defaultTTL)
		require.NoError(t, c.Close())
		waiters.Wait()
		assert.Less(t, m.statements, 100)
		assert.Empty(t, c.turns.queues)
		assert.ErrorIs(t, lease.Err(), lock.ErrLost)
		_, err := c.TryAcquire(t.Context(), "job", lock.Options{})
		assert.ErrorIs(t, err, coterie.ErrClosed)
		take(t, m.client(t))
	})
}

func TestCloseGivesUpOnASilentDatabase(t *testing.T) {
	withFaults(t, []fault{{}, {Request: time.Hour}, {Request: time.Hour}}, func(t *testing.T, _ *memoryTable, c *Client) {
		take(t, c)
		began := time.Now()
		require.ErrorContains(t, c.Close(), `release "job"`)
		require.Equal(t, closeTimeout, time.Since(began))
	})
}

func TestBadInput(t *testing.T) {
	_, err := Open(t.Context(), Config{Table: "my locks", TTL: -1})
	for _, field := range []string{"DB", "Table", "TTL"} {
		assert.ErrorContains(t, err, "Config."+field)
	}
	c := new(memoryTable).client(t)
	for _, o := range []lock.Options{{Mode: lock.Shared}, {Limit: 2}} {
		_, err = c.TryAcquire(t.Context(), "job", o)
		assert.ErrorIs(t, err, errors.ErrUnsupported)
	}
	_, err = c.TryAcquire(t.Context(), strings.Repeat("é", 128), lock.Options{})
	assert.ErrorContains(t, err, "256 bytes is over the limit of 255")
	assert.ErrorContains(t, c.Check(t.Context(), c.cfg.DB, "job", 1), "needs a transaction")
}

// unreplicatedTable is PostgreSQL without its synchronous standby: a renewal waits, and succeeds when it is cancelled.
type unreplicatedTable struct{ table }

func (unreplicatedTable) renew(ctx context.Context, _ *sql.Conn, _ claim) (bool, error) {
	<-ctx.Done()
	return true, nil
}

func TestCancelledRenewalDoesNotExtendTheLease(t *testing.T) {
	withFaults(t, nil, func(t *testing.T, m *memoryTable, c *Client) {
		c.table = unreplicatedTable{m}
		lease := take(t, c)
		time.Sleep(2 * defaultTTL)
		require.ErrorIs(t, lease.Err(), lock.ErrLost)
		require.Zero(t, c.cfg.DB.Stats().OpenConnections, "failed connections leave the pool")
	})
}

func TestTTLWithoutAUnitIsNamed(t *testing.T) {
	withFaults(t, slices.Repeat([]fault{{Request: time.Millisecond}}, 10), func(t *testing.T, _ *memoryTable, c *Client) {
		_, err := c.Acquire(t.Context(), "job", lock.Options{TTL: 30})
		require.ErrorContains(t, err, "the TTL is only 30ns")
	})
}

// lib/pq also returns ErrBadConn if the connection breaks after the statement has run.
func TestStatementHasRunDespiteErrBadConn(t *testing.T) {
	withFaults(t, nil, func(t *testing.T, m *memoryTable, c *Client) {
		m.breakWith = driver.ErrBadConn
		breakNext := func() {
			require.NoError(t, c.cfg.DB.PingContext(t.Context())) // leaves an idle connection
			m.faults = append(make([]fault, m.statements), fault{Broken: true})
		}
		breakNext()
		lease := take(t, c)
		breakNext()
		require.NoError(t, lease.Release(t.Context()))
	})
}

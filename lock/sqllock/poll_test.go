package sqllock

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock"
)

// workInALoop returns the number of grants that a Client gets until ctx is done.
func workInALoop(ctx context.Context, c *Client, job time.Duration) (grants int) {
	work := func(ctx context.Context, _ uint64) error { return backoff.Sleep(ctx, job) }
	for lock.Do(ctx, c, "job", lock.Options{}, work) == nil {
		grants++
	}
	return grants
}

func TestLoopsShareALock(t *testing.T) {
	testsize.Long(t)
	for _, job := range []time.Duration{30 * time.Millisecond, 300 * time.Millisecond, 20 * time.Second} {
		withFaults(t, nil, func(t *testing.T, m *memoryTable, _ *Client) {
			period := 4*time.Minute + 200*job
			ctx, cancel := context.WithTimeout(t.Context(), period)
			defer cancel()
			var instances sync.WaitGroup
			for range 3 {
				instances.Go(func() {
					held := time.Duration(workInALoop(ctx, m.client(t), job)) * job
					assert.Greater(t, held, period/10, "jobs of %v", job)
				})
			}
			instances.Wait()
		})
	}
}

func TestLoneLoopRestsForAnEighth(t *testing.T) {
	for job, cycle := range map[time.Duration]time.Duration{
		4 * time.Millisecond:   4500 * time.Microsecond,
		800 * time.Millisecond: 900 * time.Millisecond,
		4 * time.Second:        4250 * time.Millisecond,
	} {
		withFaults(t, nil, func(t *testing.T, _ *memoryTable, c *Client) {
			ctx, cancel := context.WithTimeout(t.Context(), 1000*cycle)
			defer cancel()
			require.InDelta(t, 1000, workInALoop(ctx, c, job), 40, "jobs of %v", job)
		})
	}
}

func TestRestLeavesTimeForTheGrant(t *testing.T) {
	withFaults(t, nil, func(t *testing.T, _ *memoryTable, c *Client) {
		lease := take(t, c)
		time.Sleep(time.Minute)
		require.NoError(t, lease.Release(t.Context()))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := c.Acquire(ctx, "job", lock.Options{})
		require.NoError(t, err)
	})
}

const statementTime = 5 * time.Millisecond

// crowdedTable grants each name, except that statements hang on the names "stuck...", and the names "held..." are busy.
type crowdedTable struct {
	table
	db      *sql.DB
	log     strings.Builder // may be read after Close
	latency atomic.Int64

	mu          sync.Mutex
	connections int // the peak
}

func newCrowdedClient(t *testing.T, maxOpenConns int) (*Client, *crowdedTable) {
	crowded := &crowdedTable{db: sql.OpenDB(idleDriver{})}
	crowded.db.SetMaxOpenConns(maxOpenConns)
	crowded.latency.Store(int64(statementTime))
	c := newClient(Config{DB: crowded.db, TTL: defaultTTL, Log: slog.New(slog.NewTextHandler(&crowded.log, nil))}, crowded)
	t.Cleanup(func() {
		c.Close()
		crowded.db.Close()
	})
	return c, crowded
}

// takePeak returns the most connections in use since its last call.
func (m *crowdedTable) takePeak() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	peak := m.connections
	m.connections = 0
	return peak
}

func (m *crowdedTable) renew(ctx context.Context, _ *sql.Conn, c claim) (bool, error) {
	m.mu.Lock()
	m.connections = max(m.connections, m.db.Stats().InUse)
	m.mu.Unlock()
	if strings.HasPrefix(c.name, "stuck") {
		<-ctx.Done()
	}
	return true, backoff.Sleep(ctx, time.Duration(m.latency.Load()))
}

func (m *crowdedTable) blocked(ctx context.Context, conn *sql.Conn, c claim) (bool, error) {
	return m.renew(ctx, conn, c)
}

func (m *crowdedTable) release(ctx context.Context, conn *sql.Conn, c claim) (bool, error) {
	return m.renew(ctx, conn, c)
}

func (m *crowdedTable) grant(ctx context.Context, conn *sql.Conn, c claim) (int64, error) {
	_, err := m.renew(ctx, conn, c)
	if err == nil && strings.HasPrefix(c.name, "held") {
		err = lock.ErrBusy
	}
	return 1, err
}

// waitFor keeps callers waiting for names with a prefix, until the Client closes.
func waitFor(c *Client, prefix string, names int) {
	for i := range names {
		go func() {
			for c.open.Err() == nil {
				_, _ = c.Acquire(context.Background(), fmt.Sprint(prefix, i), lock.Options{})
			}
		}()
	}
}

func TestStuckWaitersDelayNoRenewal(t *testing.T) {
	for maxOpenConns, limit := range map[int]int{0: 16, 2: 2, 3: 3, 40: 40} {
		synctest.Test(t, func(t *testing.T) {
			c, crowded := newCrowdedClient(t, maxOpenConns)
			lease := take(t, c)
			synctest.Wait() // the waiters must not see the response to this grant, which would give them extra slots
			waitFor(c, "stuck", 64)
			for range 600 {
				time.Sleep(100 * time.Millisecond)
				const least = defaultTTL - defaultTTL/5 - defaultTTL/4 - statementTime
				require.GreaterOrEqual(t, time.Until(lease.Expires()), least, "MaxOpenConns %d", maxOpenConns)
			}
			require.Equal(t, limit/2+1, crowded.takePeak())
		})
	}
}

func TestWaitersLeaveRoomForANewCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newCrowdedClient(t, 16)
		waitFor(c, "held", 640)
		time.Sleep(3 * time.Second)
		began := time.Now()
		take(t, c)
		require.LessOrEqual(t, time.Since(began), 3*statementTime)
	})
}

// A short program has ended before the diagnosis, so Close waits for it.
func TestDiagnosisDelaysOnlyClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, crowded := newCrowdedClient(t, 0)
		began := time.Now()
		_, err := c.TryAcquire(t.Context(), "held", lock.Options{})
		require.ErrorIs(t, err, lock.ErrBusy)
		require.Equal(t, statementTime, time.Since(began))
		require.NoError(t, c.Close())
		require.Contains(t, crowded.log.String(), "blocks the lock")
	})
}

// fleetingTable has a rival's statement in progress at the first look.
type fleetingTable struct {
	table
	looks int
}

func (f *fleetingTable) blocked(context.Context, *sql.Conn, claim) (bool, error) {
	f.looks++
	return f.looks == 1, nil
}

func TestFleetingRowLockGivesNoWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, crowded := newCrowdedClient(t, 0)
		c.table = &fleetingTable{table: crowded}
		_, err := c.TryAcquire(t.Context(), "held", lock.Options{})
		require.ErrorIs(t, err, lock.ErrBusy)
		require.NoError(t, c.Close())
		require.Empty(t, crowded.log.String())
	})
}

// takeMany acquires distinct names at once.
func takeMany(t *testing.T, c *Client, count int) (lost func() int) {
	leases := make([]*lock.Lease, count)
	var callers sync.WaitGroup
	for i := range leases {
		callers.Go(func() {
			var err error
			leases[i], err = c.Acquire(t.Context(), fmt.Sprint(i), lock.Options{})
			assert.NoError(t, err)
		})
	}
	callers.Wait()
	return func() int {
		return len(slices.DeleteFunc(slices.Clone(leases), func(l *lock.Lease) bool { return l.Err() == nil }))
	}
}

func TestDistantDatabaseGetsMoreConnections(t *testing.T) {
	testsize.Long(t)
	const latency = 400 * time.Millisecond
	const documented = int(16 * defaultTTL / latency)
	for _, count := range []int{documented, 2 * documented} {
		synctest.Test(t, func(t *testing.T) {
			c, crowded := newCrowdedClient(t, 0)
			crowded.latency.Store(int64(latency))
			lost := takeMany(t, c, count)
			waitFor(c, "held", 640)
			time.Sleep(3 * defaultTTL)
			require.LessOrEqual(t, crowded.takePeak(), 4*defaultConnections)
			if count == documented {
				require.Zero(t, lost())
				require.NoError(t, c.Close())
				return
			}
			require.Positive(t, lost())
			require.NoError(t, c.Close())
			require.Contains(t, crowded.log.String(), "raise MaxOpenConns")
		})
	}
}

func TestStalledDatabaseGetsNoMoreConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, crowded := newCrowdedClient(t, 0)
		lost := takeMany(t, c, 200)
		const stall = 3 * time.Second
		time.Sleep(time.Second)
		crowded.latency.Store(int64(stall))
		waitFor(c, "held", 200)
		time.Sleep(stall - time.Millisecond)
		require.Equal(t, defaultConnections, crowded.takePeak())
		crowded.latency.Store(int64(statementTime))
		time.Sleep(defaultTTL)
		require.Zero(t, lost())
	})
}

// tryMany makes concurrent calls of TryAcquire for distinct names, and returns the number of failures.
func tryMany(t *testing.T, c *Client, count int, timeout time.Duration) int64 {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	var callers sync.WaitGroup
	var failures atomic.Int64
	for i := range count {
		callers.Go(func() {
			if _, err := c.TryAcquire(ctx, fmt.Sprint(i), lock.Options{}); err != nil {
				failures.Add(1)
			}
		})
	}
	callers.Wait()
	return failures.Load()
}

// newDistantClient has the estimate that Open makes.
func newDistantClient(t *testing.T, maxOpenConns int, grantTime time.Duration) (*Client, *crowdedTable) {
	c, crowded := newCrowdedClient(t, maxOpenConns)
	crowded.latency.Store(int64(grantTime))
	c.budget.attempts.expect(distance{grant: grantTime})
	return c, crowded
}

// On a link of 40 ms, a grant takes between one and eight round trips.
func TestBurstMeetsItsDeadlineOnASlowLink(t *testing.T) {
	const link, callers = 40 * time.Millisecond, 64
	for grantTime := link; grantTime <= 8*link; grantTime += link {
		synctest.Test(t, func(t *testing.T) {
			c, _ := newDistantClient(t, 0, grantTime)
			require.Zero(t, tryMany(t, c, callers, 500*time.Millisecond), "with grants of %v", grantTime)
		})
	}
}

func TestBurstAllowsForNewConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const grantTime = 40 * time.Millisecond
		c, crowded := newDistantClient(t, 0, grantTime)
		c.budget.attempts.expect(distance{connect: 4 * grantTime, grant: grantTime})
		require.Zero(t, tryMany(t, c, 60, 500*time.Millisecond))
		require.Equal(t, 8+20, crowded.takePeak(), "five turns of eight callers fit into the time")
	})
}

func TestBurstMeetsItsDeadlineAfterTheLinkHasBecomeSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, crowded := newDistantClient(t, 0, statementTime)
		crowded.latency.Store(int64(320 * time.Millisecond))
		for range 20 {
			require.NoError(t, take(t, c).Release(t.Context()))
		}
		require.Zero(t, tryMany(t, c, 64, 500*time.Millisecond))
	})
}

func TestLargeBurstTakesABoundedNumberOfConnections(t *testing.T) {
	for maxOpenConns, want := range map[int]int{0: 64, 400: 200} {
		synctest.Test(t, func(t *testing.T) {
			c, crowded := newDistantClient(t, maxOpenConns, 320*time.Millisecond)
			require.EqualValues(t, 600-want, tryMany(t, c, 600, 500*time.Millisecond))
			require.Equal(t, want, crowded.takePeak())
		})
	}
}

// Each instance of a service needs its share of the server's connections.
func TestBurstTakesNoReserveIfTheExtraSlotsAreEnough(t *testing.T) {
	for timeout, callers := range map[time.Duration]int{600 * time.Millisecond: 60, 1500 * time.Millisecond: 200} {
		synctest.Test(t, func(t *testing.T) {
			c, crowded := newDistantClient(t, 0, 80*time.Millisecond)
			require.Zero(t, tryMany(t, c, callers, timeout))
			require.LessOrEqual(t, crowded.takePeak(), 32)
		})
	}
}

func TestBurstThatFitsItsDeadlineGetsNoMoreConnections(t *testing.T) {
	for grantTime, callers := range map[time.Duration]int{statementTime: 600, 50 * time.Millisecond: 60} {
		synctest.Test(t, func(t *testing.T) {
			c, crowded := newDistantClient(t, 0, grantTime)
			require.Zero(t, tryMany(t, c, callers, time.Second))
			require.Equal(t, defaultConnections/2, crowded.takePeak())
		})
	}
}

// If each instance took 60 connections, two instances would fill a default server.
func TestDeadlinesGetNoMoreConnectionsDuringOrAfterAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, crowded := newDistantClient(t, 0, statementTime)
		const stall = time.Second
		crowded.latency.Store(int64(stall))
		require.EqualValues(t, 60, tryMany(t, c, 60, 500*time.Millisecond))
		require.Equal(t, defaultConnections/2, crowded.takePeak())

		crowded.latency.Store(int64(statementTime))
		time.Sleep(stall)
		require.Zero(t, tryMany(t, c, 60, 500*time.Millisecond))
		require.Equal(t, defaultConnections/2, crowded.takePeak())
	})
}

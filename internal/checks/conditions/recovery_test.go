package conditions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// A sender that waits for evidence must not repair a real loss much later than one with a fixed timer. The limits are the medians
// with fixed timers in these tests, plus a fifth.

const ms = time.Millisecond

func TestRecoveryFromLostMessages(t *testing.T) {
	testsize.Long(t)
	for a, fixed := range map[*adapter]time.Duration{
		&kvAdapter: 2007 * ms, &paxosAdapter: 214 * ms, &backupAdapter: 44 * ms, &leaderlessAdapter: 106 * ms, &broadcastAdapter: 110 * ms,
		&abdAdapter: 58 * ms, &rpcAdapter: 506 * ms,
	} {
		t.Run(a.shortName(), func(t *testing.T) {
			t.Parallel()
			var times []time.Duration
			require.Equal(t, checked, play(t, a, scenario{run: func(g *group) {
				writers := g.begin()[:2]
				if a == &paxosAdapter { // its followers forward like the followers of kv, which would hide the leader's own retries
					writers = writers[:1]
				}
				times = g.delayedWrites(writers)
				fail(checked)
			}}, 0))
			requireMedian(t, times, fixed)
		})
	}
}

// delayedWrites loses 5% of the messages, and returns the times of the writes that take twice as long as any write without loss.
// The nodes write in turn.
func (g *group) delayedWrites(ids []id) (times []time.Duration) {
	write := func(i int) time.Duration {
		began := time.Now()
		err := g.atLeader(ids[i%len(ids)], func(at *node) error {
			return g.call(maxWait, func(ctx context.Context) error { return at.write(ctx, fmt.Sprint("lossy", i%100), []byte("value")) })
		})
		g.trial.print(fmt.Sprintf("write %d: %v", i, err))
		return time.Since(began)
	}
	usual := max(write(0), write(1))
	g.change(func() { g.lossPercent = 5 })
	for i := 2; len(times) < 60 && i < 10_000; i++ {
		if took := write(i); took > 2*usual {
			times = append(times, took)
		}
	}
	return times
}

func TestRecoveryFromAKilledLeader(t *testing.T) {
	testsize.Long(t)
	for a, fixed := range map[*adapter]time.Duration{
		&kvAdapter: 147 * ms, &paxosAdapter: 154 * ms, &pbftAdapter: 1607 * ms, &chainAdapter: 6538 * ms, &backupAdapter: 5552 * ms,
		&broadcastAdapter: 1650 * ms,
	} {
		t.Run(a.shortName(), func(t *testing.T) {
			t.Parallel()
			var times []time.Duration
			for seed := range 21 {
				play(t, a, scenario{run: func(g *group) {
					g.starts = 100 * seed
					ids := g.begin()
					var killing sync.WaitGroup
					defer killing.Wait()
					killing.Go(func() { g.kill(ids[0]) }) // the dead node's Close may wait for a successor
					synctest.Wait()
					began := time.Now()
					g.progress(maxWait, "after", ids[1])
					times = append(times, time.Since(began))
				}}, 0)
			}
			requireMedian(t, times, fixed)
		})
	}
}

// A short request is cheap to repeat. A long one needs evidence of its loss, which must come as soon.
func TestRecoveryOfALongRequestInAChain(t *testing.T) {
	const fixed = 489 * ms
	require.Empty(t, play(t, &chainAdapter, scenario{run: func(g *group) {
		g.bulky = true
		ids := g.begin()
		var others errgroup.Group
		others.Go(func() error {
			for i := range 20 {
				if err := g.put(ids[0], fmt.Sprint("short", i), tiny); err != nil {
					return err
				}
				time.Sleep(100 * ms)
			}
			return nil
		})
		g.drop(ids[2], ids[0])
		time.AfterFunc(5*ms, g.heal)
		began := time.Now()
		err := g.put(ids[2], "long", 400<<10)
		took := time.Since(began)
		if err := errors.Join(err, others.Wait()); err != nil || took > fixed+fixed/5 {
			fail("the write takes %v: %v", took, err)
		}
	}}, 0))
}

// The leader cannot tell that it hears nobody from a long value that fills its links. It allows one more election timeout for that.
func TestRecoveryFromADeafPaxosLeaderWithALongValue(t *testing.T) {
	recovery := func(size int) (took time.Duration) {
		require.Empty(t, play(t, &paxosAdapter, scenario{run: func(g *group) {
			g.bulky = true
			ids := g.begin()
			g.deafen(ids[0])
			began := time.Now()
			var writer errgroup.Group
			writer.Go(func() error { return g.put(ids[0], "value", size) })
			g.progress(maxWait, "after", ids[1])
			took = time.Since(began)
			g.heal()
			_ = writer.Wait() // its outcome may be unknown
		}}, 0))
		return took
	}
	require.LessOrEqual(t, recovery(900<<10), recovery(tiny)+1200*ms)
}

func requireMedian(t *testing.T, times []time.Duration, fixed time.Duration) {
	require.Greater(t, len(times), 20)
	slices.Sort(times)
	median := times[len(times)/2]
	t.Logf("median of %d: %v; with fixed timers: %v", len(times), median, fixed)
	require.LessOrEqual(t, median, fixed+fixed/5)
}

package overlap

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

const (
	callers = 64
	us      = time.Microsecond
)

// callbackTimes is the sweep, from fast to slow. It is dense around 1 ms, the usual limit of a timer.
var callbackTimes = []time.Duration{50 * us, 150 * us, 400 * us, 900 * us, 1100 * us, 3000 * us, 10_000 * us}

// A trial is one run of one package, in a bubble of its own.
type trial struct {
	*testing.T
	operations             int           // of all callers together
	syncTime, callbackTime time.Duration // the means
	syncs, callbacks       atomic.Int64  // how many have begun
}

// work is the body of each callback. Any number of them can run at once.
func (t *trial) work() { time.Sleep(vary(t.callbackTime, 10, t.callbacks.Add(1))) }

func (t *trial) sync() { time.Sleep(vary(t.syncTime, 50, t.syncs.Add(1))) }

// vary returns the nth of a series of times that differ from their mean by up to so many percent.
// Equal times would keep all callers in step, and the rate would depend on their phase to the syncs.
func vary(mean time.Duration, percent, n int64) time.Duration {
	const step = 37 // a prime, so that the series takes each value
	return mean * time.Duration(100-percent+n*step%(2*percent+1)) / 100
}

// An operation calls work at least once. Its number is unique in its trial, and below trial.operations.
type operation func(number int) error

type sample struct {
	callbackTime time.Duration
	rate         float64 // operations a second
	overlap      float64 // the mean number of callbacks in progress
}

// rounds returns the number of operations of each caller. With syncs, a short run depends too much on chance.
func rounds(syncTime time.Duration) int {
	if syncTime > 0 {
		return 40
	}
	return 8
}

// measure lets each caller make its operations one after another.
func measure(t *testing.T, start func(*trial) operation, syncTime, callbackTime time.Duration) (s sample) {
	synctest.Test(t, func(t *testing.T) {
		tr := &trial{T: t, operations: callers * rounds(syncTime), syncTime: syncTime, callbackTime: callbackTime}
		do := start(tr)
		began, before := time.Now(), tr.callbacks.Load()
		var running sync.WaitGroup
		for caller := range callers {
			running.Go(func() {
				for number := caller; number < tr.operations; number += callers {
					assert.NoError(t, do(number))
				}
			})
		}
		running.Wait()
		seconds, callbacks := time.Since(began).Seconds(), tr.callbacks.Load()-before
		require.GreaterOrEqual(t, int(callbacks), tr.operations, "each operation must call the callback")
		s = sample{callbackTime, float64(tr.operations) / seconds, float64(callbacks) * callbackTime.Seconds() / seconds}
	})
	return s
}

// judge takes the samples of a sweep, from fast to slow.
func judge(samples []sample) error {
	for i, fast := range samples {
		for _, slow := range samples[i+1:] {
			if fast.rate < 0.8*slow.rate {
				return fmt.Errorf("a faster callback lowers the rate: %.0f a second at %v, but %.0f at %v",
					fast.rate, fast.callbackTime, slow.rate, slow.callbackTime)
			}
		}
	}
	// A package that always made one call at a time would pass the rule above.
	if slowest := samples[len(samples)-1]; slowest.overlap < callers/2 {
		return fmt.Errorf("only %.1f callbacks overlap at %v, with %d callers", slowest.overlap, slowest.callbackTime, callers)
	}
	return nil
}

func sweep(t *testing.T, start func(*trial) operation, syncTime time.Duration) error {
	var samples []sample
	for _, callbackTime := range callbackTimes {
		s := measure(t, start, syncTime, callbackTime)
		t.Logf("%8v: %7.0f a second, %5.1f callbacks at once", s.callbackTime, s.rate, s.overlap)
		samples = append(samples, s)
	}
	return judge(samples)
}

func TestFasterCallbackDoesNotLowerTheRate(t *testing.T) {
	for _, s := range subjects {
		syncTimes := []time.Duration{0}
		if s.hasJournal && !testsize.Race() { // these runs are five times as long
			syncTimes = append(syncTimes, 300*us)
		}
		for _, syncTime := range syncTimes {
			t.Run(fmt.Sprintf("%s/sync=%v", s.name, syncTime), func(t *testing.T) { require.NoError(t, sweep(t, s.start, syncTime)) })
		}
	}
}

func TestSweepRejectsCallsThatTakeTurns(t *testing.T) {
	takesTurnsBelow := func(limit time.Duration) func(*trial) operation {
		return func(t *trial) operation {
			turn := make(chan struct{}, 1)
			return func(int) error {
				if t.callbackTime < limit {
					turn <- struct{}{}
					defer func() { <-turn }()
				}
				t.work()
				return nil
			}
		}
	}
	require.ErrorContains(t, sweep(t, takesTurnsBelow(time.Millisecond), 0), "a faster callback lowers the rate")
	require.ErrorContains(t, sweep(t, takesTurnsBelow(time.Hour), 0), "only 1.0 callbacks overlap")
	require.NoError(t, sweep(t, takesTurnsBelow(0), 0))
}

package resilience_test

import (
	"cmp"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/resilience"
)

// shape describes a peer and its calls.
type shape struct {
	name    string
	mean    time.Duration            // the latency without load
	spread  func(*rand.Rand) float64 // a factor with the mean 1; 0 is a cache hit, which needs no worker
	workers int
	burst   int // calls that arrive together, at regular times; by default single calls arrive at random
	clients int // each has its own limit and breaker; default 1
}

func constant(*rand.Rand) float64 { return 1 }

func logNormal(r *rand.Rand) float64 { return math.Exp(r.NormFloat64() - 0.5) }

// bimodal makes a share of the calls take a multiple of the time of the other calls.
func bimodal(share, multiple float64) func(*rand.Rand) float64 {
	return func(r *rand.Rand) float64 {
		factor := (0.9 + 0.2*r.Float64()) / (1 - share + share*multiple)
		if r.Float64() < share {
			return factor * multiple
		}
		return factor
	}
}

const usual = 50 * time.Millisecond

var shapes = []shape{
	{name: "constant", mean: usual, spread: constant, workers: 10},
	{name: "two workers", mean: usual, spread: constant, workers: 2, burst: 1},
	{name: "300 workers", mean: time.Second, spread: logNormal, workers: 300},
	{name: "log-normal", mean: usual, spread: logNormal, workers: 10},
	{name: "1% cache hits", mean: usual, spread: bimodal(0.01, 0), workers: 10},
	{name: "50% cache hits", mean: usual, spread: bimodal(0.5, 0), workers: 10},
	{name: "bimodal", mean: usual, spread: bimodal(0.5, 20), workers: 10},
	{name: "10% slow calls", mean: usual, spread: bimodal(0.1, 50), workers: 30},
	{name: "bursts", mean: time.Second, spread: logNormal, workers: 100, burst: 100},
	{name: "long calls", mean: 6 * time.Second, spread: constant, workers: 100},
	{name: "long calls at a small peer", mean: 6 * time.Second, spread: logNormal, workers: 10},
	{name: "four clients", mean: 4 * usual, spread: logNormal, workers: 40, clients: 4},
}

// traffic simulates clients with the default settings, and a peer that serves their calls in order.
type traffic struct {
	shape
	random   *rand.Rand
	now      time.Duration
	limits   []*resilience.AdaptiveLimit
	breakers []*resilience.Breaker
	freeAt   []time.Duration // for each worker, sorted
	inflight []flight        // sorted by their ends
	failure  error           // the result of the calls that begin now
}

type flight struct {
	end  time.Duration
	slot resilience.Slot
	pass resilience.Pass
	err  error
}

// eachShape takes fixed seeds. The limit estimates from samples, so a few runs in a hundred miss the bounds; see AdaptiveLimit.
func eachShape(t *testing.T, test func(*testing.T, *traffic)) {
	testsize.OneGoroutine(t)
	for _, s := range shapes {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(testsize.N(1, 3)) {
				test(t, newTraffic(t, s, seed))
			}
		})
	}
}

func newTraffic(t *testing.T, s shape, seed uint64) *traffic {
	tr := &traffic{shape: s, random: rand.New(rand.NewPCG(seed, 1)), freeAt: make([]time.Duration, s.workers)}
	for range max(s.clients, 1) {
		tr.now += time.Duration(tr.random.Int64N(int64(time.Minute)))
		limit, err := resilience.NewConcurrency(resilience.ConcurrencyConfig{Now: tr.clock})
		require.NoError(t, err)
		breaker, err := resilience.NewBreaker(resilience.BreakerConfig{Now: tr.clock})
		require.NoError(t, err)
		tr.limits = append(tr.limits, limit)
		tr.breakers = append(tr.breakers, breaker)
	}
	return tr
}

func (tr *traffic) clock() time.Time { return time.Unix(0, int64(tr.now)) }

// offer makes calls at a multiple of the peer's capacity. It returns the share of rejected calls, and the mean latency
// of the other calls as a multiple of the unloaded latency.
func (tr *traffic) offer(calls int, load float64) (lost, slowdown float64) {
	gap := float64(tr.mean) / float64(tr.workers) / load
	var served int
	var total time.Duration
	for i := range calls {
		switch {
		case tr.burst == 0:
			tr.wait(time.Duration(gap * tr.random.ExpFloat64()))
		case i%tr.burst == 0:
			tr.wait(time.Duration(gap * float64(tr.burst)))
		}
		if latency, ok := tr.call(tr.random.IntN(len(tr.limits))); ok {
			served++
			total += latency
		}
	}
	return 1 - float64(served)/float64(calls), float64(total) / float64(served) / float64(tr.mean)
}

func (tr *traffic) wait(d time.Duration) {
	end := tr.now + d
	for len(tr.inflight) > 0 && tr.inflight[0].end <= end {
		f := tr.inflight[0]
		tr.inflight = slices.Delete(tr.inflight, 0, 1)
		tr.now = f.end
		f.pass.Done(f.err)
		f.slot.Release(f.err)
	}
	tr.now = end
}

var errNotMade = errors.New("the breaker has rejected the call")

func (tr *traffic) call(client int) (latency time.Duration, ok bool) {
	slot, err := tr.limits[client].Acquire()
	if err != nil {
		return 0, false
	}
	pass, err := tr.breakers[client].Allow()
	if err != nil {
		slot.Release(errNotMade)
		return 0, false
	}
	end := tr.now
	if work := time.Duration(float64(tr.mean) * tr.spread(tr.random)); work > 0 {
		end = max(tr.now, tr.freeAt[0]) + work
		at, _ := slices.BinarySearch(tr.freeAt[1:], end)
		copy(tr.freeAt, tr.freeAt[1:at+1])
		tr.freeAt[at] = end
	}
	at, _ := slices.BinarySearchFunc(tr.inflight, end, func(f flight, end time.Duration) int { return cmp.Compare(f.end, end) })
	tr.inflight = slices.Insert(tr.inflight, at, flight{end, slot, pass, tr.failure})
	return end - tr.now, true
}

const (
	healthyLoad = 0.7
	// phase is the number of calls that the first shape gets in one minute of a twofold overload.
	phase = 24_000
)

func (tr *traffic) checkHealthy(t *testing.T) {
	t.Helper()
	lost, _ := tr.offer(4*phase, healthyLoad)
	t.Logf("healthy: %.2f%% lost", 100*lost)
	assert.Less(t, lost, 0.01)
}

func (tr *traffic) checkOverload(t *testing.T) {
	t.Helper()
	const phases = 10
	var worst, used float64
	for range phases {
		lost, slowdown := tr.offer(phase, 2)
		worst = max(worst, slowdown)
		used += 2 * (1 - lost) / phases
	}
	t.Logf("overload: latency up to %.2f times, %.2f of the capacity used", worst, used)
	assert.Less(t, worst, 3.0)
	assert.Greater(t, used, 0.85)
}

func TestTrafficBeforeDuringAndAfterAnOverload(t *testing.T) {
	testsize.Long(t)
	eachShape(t, func(t *testing.T, tr *traffic) {
		tr.checkHealthy(t)
		tr.checkOverload(t)
		tr.offer(phase/4, healthyLoad) // a client whose limit fell far needs some round trips
		tr.checkHealthy(t)
	})
}

func TestTrafficThatBeginsWithAnOverload(t *testing.T) {
	testsize.Long(t)
	eachShape(t, func(t *testing.T, tr *traffic) {
		tr.offer(2*phase, 2) // the first baseline includes a queue
		tr.checkOverload(t)
	})
}

func TestTrafficAfterAnOutage(t *testing.T) {
	testsize.Long(t)
	eachShape(t, func(t *testing.T, tr *traffic) {
		tr.offer(phase, healthyLoad)
		tr.failure = errors.New("down")
		tr.offer(phase, healthyLoad)
		require.NotEqual(t, resilience.Closed, tr.breakers[0].State())
		tr.failure = nil
		tr.offer(phase/4, healthyLoad)
		tr.checkHealthy(t)
	})
}

func TestTrafficToAPeerThatChangesItsSpeed(t *testing.T) {
	testsize.Long(t)
	eachShape(t, func(t *testing.T, tr *traffic) {
		tr.offer(phase, healthyLoad)
		tr.mean *= 4
		tr.offer(2*phase, healthyLoad) // the peer counts as overloaded for a few periods
		tr.checkHealthy(t)
		tr.mean /= 4
		tr.offer(2*phase, healthyLoad)
		tr.checkOverload(t)
	})
}

// A drain between bursts measures few calls. If it does not recognize the slower peer, each later drain has fewer.
func TestTrafficInBurstsRecoversAtASlowerPeer(t *testing.T) {
	testsize.OneGoroutine(t)
	runs, throttled := testsize.N(60, 1000), 0
	for seed := range uint64(runs) {
		tr := newTraffic(t, shape{mean: time.Second, spread: logNormal, workers: 100, burst: 100}, seed)
		tr.offer(phase, healthyLoad)
		tr.mean *= 4
		tr.offer(2*phase, healthyLoad)
		if lost, _ := tr.offer(phase/10, healthyLoad); lost > 0.5 {
			throttled++
		}
	}
	require.LessOrEqual(t, throttled, runs/30)
}

func TestTrafficWithRareCacheMisses(t *testing.T) {
	tr := newTraffic(t, shape{mean: 6 * time.Millisecond, spread: bimodal(0.01, 500), workers: 100}, 0)
	lost, _ := tr.offer(2*phase, 0.06)
	require.Less(t, lost, 0.01)
}

// The cohorts of cache hits end long before the first miss, and must not make the baseline alone.
func TestTrafficThatBeginsWithManyCacheHits(t *testing.T) {
	testsize.OneGoroutine(t)
	for mean, misses := range map[time.Duration]float64{usual: 0.15, 2 * usual: 0.1, 20 * time.Second: 0.1} {
		for seed := range testsize.Seeds(t, 3, 30) {
			tr := newTraffic(t, shape{mean: mean, spread: bimodal(misses, 1000), workers: 300}, seed)
			tr.offer(phase/2, healthyLoad) // the limit grows
			lost, _ := tr.offer(phase, healthyLoad)
			require.Less(t, lost, 0.01, "mean %v, seed %d", mean, seed)
		}
	}
}

// The queue needs the time of a miss to empty. A shorter drain would measure the queue, and raise the baseline without end.
// Single minutes can exceed the bound, because a reliable sample of this traffic takes long.
func TestTrafficOfManyCacheHitsAndLongMissesInAnOverload(t *testing.T) {
	testsize.OneGoroutine(t)
	for seed := range testsize.Seeds(t, 2, 20) {
		tr := newTraffic(t, shape{mean: 4 * usual, spread: bimodal(0.8, 0), workers: 10}, seed)
		tr.offer(phase, healthyLoad)
		_, slowdown := tr.offer(10*phase, 2)
		require.Less(t, slowdown, 3.0, "seed %d", seed)
	}
}

// Each drain of such a job measures a single call. The seeds vary the ticks' positions on the wall clock.
func TestTrafficOfAPeriodicJobToAMuchSlowerPeer(t *testing.T) {
	for _, tick := range []time.Duration{5 * time.Second, 15 * time.Second, 20 * time.Second} {
		for seed := range uint64(10) {
			tr := newTraffic(t, shape{mean: usual, spread: constant, workers: 15, burst: 15}, seed)
			run := func(length time.Duration) float64 {
				lost, _ := tr.offer(int(length/tick)*tr.burst, float64(tr.mean)/float64(tick))
				return lost
			}
			require.Zero(t, run(5*time.Minute))
			tr.mean *= 10
			run(5 * time.Minute)
			require.Less(t, run(30*time.Minute), 0.01, "with a tick of %v, seed %d", tick, seed)
		}
	}
}

// The queue grows faster than the moving average, so a drain of that length would not empty it.
func TestTrafficThatOverloadsFewWorkersWithLongCalls(t *testing.T) {
	for seed := range uint64(10) {
		tr := newTraffic(t, shape{mean: 2 * time.Second, spread: constant, workers: 4}, seed)
		tr.offer(150, 0.3)
		tr.offer(1200, 2)
		_, slowdown := tr.offer(3000, 2)
		require.Less(t, slowdown, 3.0, "seed %d", seed)
	}
}

func TestTrafficWithFastAndSlowPhasesPassesWithMinOrTolerance(t *testing.T) {
	for _, cfg := range []resilience.ConcurrencyConfig{{Min: 15}, {Tolerance: 6}} {
		tr := newTraffic(t, shape{spread: constant, workers: 100}, 0)
		cfg.Now = tr.clock
		var err error
		tr.limits[0], err = resilience.NewConcurrency(cfg)
		require.NoError(t, err)
		for _, mean := range slices.Repeat([]time.Duration{usual / 5, usual}, 20) {
			tr.mean = mean
			lost, _ := tr.offer(1000, mean.Seconds()) // 100 calls a second
			require.Less(t, lost, 0.01, "Min %d, Tolerance %v", cfg.Min, cfg.Tolerance)
		}
	}
}

func TestTrafficOfAPeriodicJobRecoversFromASlowerPeer(t *testing.T) {
	for _, tick := range []time.Duration{2 * time.Second, 7 * time.Second, 10 * time.Second} {
		tr := newTraffic(t, shape{mean: usual, spread: constant, workers: 15, burst: 15}, 0)
		run := func() float64 {
			lost, _ := tr.offer(100*tr.burst, float64(tr.mean)/float64(tick))
			return lost
		}
		require.Zero(t, run())
		tr.mean *= 3
		run()
		require.Zero(t, run(), "with a tick of %v", tick)
	}
}

func TestTrafficThatBeginsByOverloadingOneWorker(t *testing.T) {
	tr := newTraffic(t, shape{mean: usual, spread: constant, workers: 1}, 0)
	_, slowdown := tr.offer(phase, 2)
	require.Less(t, slowdown, 3.0)
}

// Each tick may fall into another period, and so could begin a drain.
func TestTrafficOfARareJobToAPeerOfVaryingSpeed(t *testing.T) {
	const ticks = 2000
	for _, tick := range []time.Duration{30 * time.Second, time.Minute, 5 * time.Minute} {
		tr := newTraffic(t, shape{spread: constant, workers: 15, burst: 15}, 0)
		var total float64
		for range ticks {
			tr.mean = time.Duration(float64(usual) * math.Exp(tr.random.NormFloat64()/2))
			lost, _ := tr.offer(tr.burst, float64(tr.mean)/float64(tick))
			total += lost
		}
		require.Less(t, total/ticks, 0.01, "with a tick of %v", tick)
	}
}

// The rejections of one drain must not be the reason for the next.
func TestTrafficOfARareJobEndsItsDrains(t *testing.T) {
	testsize.OneGoroutine(t)
	const ticks = 1440
	for seed := range uint64(testsize.N(60, 60)) {
		tr := newTraffic(t, shape{spread: constant, workers: 25, burst: 25}, seed)
		var total float64
		for range ticks {
			tr.mean = time.Duration(float64(usual) * math.Exp(tr.random.NormFloat64()/2))
			lost, _ := tr.offer(tr.burst, float64(tr.mean)/float64(time.Minute))
			total += lost
		}
		require.Less(t, total/ticks, 0.01, "seed %d", seed)
	}
}

// For ten seconds of each minute, more calls take 40 times as long. The peer has no queue, so a lower limit would gain nothing.
func TestTrafficWhoseMixOfCallsChanges(t *testing.T) {
	testsize.OneGoroutine(t)
	const fast, perSecond = 5 * time.Millisecond, 500
	for _, slow := range []struct{ usual, raised float64 }{{0, 0.1}, {0.02, 0.15}} {
		for seed := range uint64(testsize.N(1, 10)) {
			tr := newTraffic(t, shape{mean: fast, workers: 100}, seed)
			tr.spread = func(r *rand.Rand) float64 {
				share := slow.usual
				if tr.now%time.Minute > 50*time.Second {
					share = slow.raised
				}
				if r.Float64() < share {
					return 40
				}
				return 1
			}
			load := perSecond * fast.Seconds() / float64(tr.workers)
			tr.offer(300*perSecond, load)
			lost, _ := tr.offer(300*perSecond, load)
			require.Less(t, lost, 0.01, "shares %v, seed %d", slow, seed)
		}
	}
}

// The queue would need minutes to fill the limit, and the cache hits hide it from the short samples.
// A slow first call, as on a new connection, must not make the queued calls look usual.
func TestTrafficOfCacheHitsInAMildOverloadUnderAHighLimit(t *testing.T) {
	testsize.OneGoroutine(t)
	tr := newTraffic(t, shape{mean: usual / 5, workers: 8}, 0)
	var err error
	tr.limits[0], err = resilience.NewConcurrency(resilience.ConcurrencyConfig{Initial: 1000, Now: tr.clock})
	require.NoError(t, err)
	tr.spread = func(*rand.Rand) float64 { return 500 }
	tr.offer(1, 0.4)
	tr.spread = bimodal(0.8, 0)
	tr.offer(phase/2, 0.4)
	_, slowdown := tr.offer(4*phase, 1.05)
	require.Less(t, slowdown, 3.0)
}

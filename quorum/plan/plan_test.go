package plan_test

import (
	"math"
	"math/bits"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/quorum/plan"
)

func TestKnownValues(t *testing.T) {
	for i, c := range [][2]float64{
		{0.5, plan.Availability(math.MaxInt64, math.MaxInt64)},
		{31536, plan.Downtime(3, 365*24*time.Hour)},
		{math.Exp(-2), plan.Reliability(time.Hour, 2*time.Hour)},
		{0.5, plan.Survival(5001, 10001, 0.5)},
		{10, plan.Little(200, 50*time.Millisecond)},
		{0.1, plan.Response(90, 10*time.Millisecond)},
		{1, plan.Servers(0, time.Second, 0.1)},
		{1e6 + 1, plan.Servers(1e6, time.Second, 1)},
		{5, plan.Amdahl(9, 0.1)},
		{10 / 2.8, plan.Scalability(10, 0.1, 0.01)},
	} {
		require.InEpsilon(t, c[0], c[1], 1e-9, "row %d", i)
	}
}

func TestSurvivalAgreesWithAllSubsets(t *testing.T) {
	for _, p := range []float64{0, 1e-9, 0.3, 0.999, 1} {
		for n := range 9 {
			for k := range n + 1 {
				want := 0.0
				for subset := range uint(1) << n {
					if up := bits.OnesCount(subset); up >= k {
						want += math.Pow(p, float64(up)) * math.Pow(1-p, float64(n-up))
					}
				}
				require.InDelta(t, want, plan.Survival(k, n, p), want*1e-12)
			}
		}
	}
}

func TestServersAgreesWithTheFormulaOfErlangC(t *testing.T) {
	erlangC := func(n, busy float64) float64 {
		if n <= busy {
			return 1
		}
		term := func(i float64) float64 { return math.Pow(busy, i) / math.Gamma(i+1) }
		queued, free := term(n)*n/(n-busy), 0.0
		for i := range int(n) {
			free += term(float64(i))
		}
		return queued / (free + queued)
	}
	for _, busy := range []float64{0.1, 1, 7.5, 60} {
		for _, waiting := range []float64{1e-6, 0.05, 0.9} {
			n := plan.Servers(busy, time.Second, waiting)
			require.LessOrEqual(t, erlangC(n, busy), waiting)
			require.Greater(t, erlangC(n-1, busy), waiting)
		}
	}
}

// delayByCrash runs a job in steps of 1 ms, with a crash after so many steps. It returns the steps that the crash adds.
func delayByCrash(interval, overhead, restart, crash int) int {
	finish := func(crash int) (now int) {
		var worked, written, saved int
		for ; saved < 3*interval; now++ {
			if now == crash {
				now, worked, written = now+restart, saved, 0
			}
			if worked < saved+interval {
				worked++
			} else {
				written++
			}
			if worked == saved+interval && written == overhead {
				saved, written = worked, 0
			}
		}
		return now
	}
	return finish(crash) - finish(-1)
}

func TestRecoveryAgreesWithACrashAtEveryMoment(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range [][3]int{{1, 0, 0}, {100, 0, 7}, {100, 30, 0}, {60, 5, 200}, {10, 90, 15}} {
		interval, overhead, restart := c[0], c[1], c[2]
		moments, sum, longest := 3*(interval+overhead), 0, 0
		for crash := range moments {
			delay := delayByCrash(interval, overhead, restart, crash)
			sum, longest = sum+delay, max(longest, delay)
		}
		// A crash within a step also loses a part of that step: half of it on average, and all of it at worst.
		mean, worst := plan.Recovery(time.Duration(interval)*ms, time.Duration(overhead)*ms, time.Duration(restart)*ms)
		require.InEpsilon(t, float64(sum)/float64(moments)+0.5, 1000*mean, 1e-9, "%v", c)
		require.InEpsilon(t, longest+1, 1000*worst, 1e-9, "%v", c)
	}
}

func TestRecoveryDoesNotOverflow(t *testing.T) {
	const longest = time.Duration(math.MaxInt64)
	mean, worst := plan.Recovery(longest, longest, longest)
	require.InEpsilon(t, 2*longest.Seconds(), mean, 1e-9)
	require.InEpsilon(t, 3*longest.Seconds(), worst, 1e-9)
}

func TestNaNOutsideTheDomain(t *testing.T) {
	results := []float64{
		plan.Availability(0, 1), plan.Availability(2, -1), plan.Downtime(1, -1), plan.Reliability(0, 1), plan.Reliability(1, -1),
		plan.Survival(-1, 3, 0.5), plan.Survival(4, 3, 0.5), plan.Survival(1, math.MaxInt, 0.5), plan.Little(1, -1),
		plan.Response(1, time.Second), plan.Servers(1, time.Second, 0), plan.Servers(1e9, time.Second, 0.5), plan.Amdahl(0, 0.5),
	}
	for _, bad := range []float64{-1, math.NaN(), math.Inf(1)} {
		results = append(results, plan.Downtime(bad, 1), plan.Survival(0, 1, bad), plan.Little(bad, 1), plan.Response(bad, 1),
			plan.Servers(bad, 1, 0.5), plan.Servers(1, 1, bad), plan.Amdahl(2, bad), plan.Scalability(2, 0, bad))
	}
	for _, bad := range [][3]time.Duration{{0, 1, 1}, {-1, 1, 1}, {1, -1, 1}, {1, 1, -1}} {
		mean, worst := plan.Recovery(bad[0], bad[1], bad[2])
		results = append(results, mean, worst)
	}
	both := func(seconds, cost float64) { results = append(results, seconds, cost) }
	both(plan.ScaleOut(0, 1, 1, 1))
	both(plan.ScaleOut(1, -1, 1, 1))
	both(plan.ScaleOut(1, 1, -1, 1))
	both(plan.ScaleOut(1, 1, 1, math.Inf(1)))
	both(plan.ScaleUp(0, 1, 1))
	both(plan.ScaleUp(1, -1, 1))
	both(plan.ScaleUp(1, 1, -1))
	for i, v := range results {
		require.True(t, math.IsNaN(v), "result %d is %v", i, v)
	}
}

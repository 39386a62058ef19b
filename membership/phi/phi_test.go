package phi

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/stretchr/testify/require"
)

var start = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

func newAccrual(tb testing.TB, cfg Config) *Accrual {
	tb.Helper()
	a, err := New(cfg)
	require.NoError(tb, err)
	return a
}

// phiByDefinition is section 4.2 of the paper, slowly: the normal tail by numerical integration.
func phiByDefinition(intervals []time.Duration, silence, pause, least time.Duration) float64 {
	var mean, variance float64
	for _, d := range intervals {
		mean += d.Seconds() / float64(len(intervals))
	}
	for _, d := range intervals {
		variance += (d.Seconds() - mean) * (d.Seconds() - mean) / float64(len(intervals))
	}
	deviation := max(math.Sqrt(variance), least.Seconds())
	mean += pause.Seconds()
	density := func(x float64) float64 {
		y := (x - mean) / deviation
		return math.Exp(-y*y/2) / (deviation * math.Sqrt(2*math.Pi))
	}
	const steps = 2000
	from, to := silence.Seconds(), max(mean, silence.Seconds())+12*deviation
	width, later := (to-from)/steps, 0.0
	for i := range steps {
		later += density(from+(float64(i)+0.5)*width) * width
	}
	return -math.Log10(later)
}

// phi grows forever, and does not jump where its formula changes.
func TestPhiGrowsWithoutBound(t *testing.T) {
	last := tailPhi(-40)
	for z := -40.0; z < 200; z += 0.01 {
		phi := tailPhi(z)
		require.GreaterOrEqual(t, phi, last, "at %v", z)
		require.Less(t, phi-last, 1+z*z/1000+1, "a jump at %v", z)
		last = phi
	}
	require.Greater(t, last, 8000.0)
	require.InDelta(t, tailPhi(29.9999), tailPhi(30.0001), 0.01)
	a := newAccrual(t, Config{})
	a.Heartbeat(start)
	require.False(t, math.IsInf(a.Phi(start.Add(100*time.Hour)), 0))
}

func TestDefaultsOfPekko(t *testing.T) {
	a := newAccrual(t, Config{})
	require.Equal(t, Config{
		Threshold: 8, Window: 1000, MinStdDev: 100 * time.Millisecond, Pause: 3 * time.Second, First: time.Second,
	}, a.cfg)
	now := start
	for range 2000 {
		a.Heartbeat(now)
		now = now.Add(time.Second)
	}
	// mean 1 s + pause 3 s + 5.61 deviations of 0.1 s, where the normal tail is 10^-8
	require.InDelta(t, 4.561, a.Deadline().Sub(a.last).Seconds(), 0.01)
	require.Len(t, a.window.intervals, 1000)
}

// "phi = 1 means about 10% mistakes": heartbeats drawn from the model itself are suspected at the rate that it says.
func TestAccuracyIsWhatTheThresholdSays(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	rounds := testsize.N(200_000, 2_000_000)
	for model, draw := range map[Model]func() time.Duration{
		Normal: func() time.Duration {
			return time.Second + time.Duration(rng.NormFloat64()*float64(150*time.Millisecond))
		},
		Exponential: func() time.Duration { return time.Duration(rng.ExpFloat64() * float64(time.Second)) },
	} {
		for _, threshold := range []float64{1, 2, 3} {
			a := newAccrual(t, Config{Model: model, Threshold: 1000, Pause: -1, MinStdDev: time.Millisecond})
			now, wrong := start, 0
			for i := range rounds {
				now = now.Add(max(draw(), 0))
				if i > 2000 && a.Phi(now) >= threshold {
					wrong++
				}
				a.Heartbeat(now)
			}
			rate := float64(wrong) / float64(rounds-2000)
			want := math.Pow(10, -threshold)
			t.Logf("model %d threshold %v: %.2g of heartbeats come later, the model says %.2g", model, threshold, rate, want)
			require.InDelta(t, want, rate, 0.2*want+4*math.Sqrt(want/float64(rounds)))
		}
	}
}

func TestDeadlineIsWhereLevelIsOne(t *testing.T) {
	fixed, err := NewFixed(time.Second)
	require.NoError(t, err)
	chen, err := NewChen(ChenConfig{Interval: time.Second})
	require.NoError(t, err)
	for name, d := range map[string]Estimator{
		"normal": newAccrual(t, Config{}), "exponential": newAccrual(t, Config{Model: Exponential}), "fixed": fixed, "chen": chen,
	} {
		t.Run(name, func(t *testing.T) {
			require.Zero(t, d.Level(start))
			require.Zero(t, d.Deadline())
			rng, now := rand.New(rand.NewPCG(1, 2)), start
			for range 100 {
				now = now.Add(900*time.Millisecond + time.Duration(rng.IntN(200))*time.Millisecond)
				d.Heartbeat(now)
				require.Less(t, d.Level(d.Deadline().Add(-time.Millisecond)), 1.0)
				require.Greater(t, d.Level(d.Deadline().Add(time.Millisecond)), 1.0)
			}
			d.Heartbeat(now.Add(-time.Minute)) // time that runs backwards
			require.Less(t, d.Level(now.Add(500*time.Millisecond)), 1.0)
		})
	}
}

// Chen, section VI: EA = mean of (A_i - eta*s_i) + (l+1)*eta over the last n heartbeats.
func TestChenIsItsFormula(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	const eta, n = 100 * time.Millisecond, 8
	c, err := NewChen(ChenConfig{Interval: eta, Margin: 30 * time.Millisecond, Window: n})
	require.NoError(t, err)
	type heartbeat struct {
		at     time.Duration
		number int
	}
	var all []heartbeat
	number := 7
	for range 300 {
		number += 1 + rng.IntN(4)/3*rng.IntN(3) // some are lost
		at := time.Duration(number)*eta + time.Duration(rng.IntN(40))*time.Millisecond
		c.Numbered(start.Add(at), uint64(number))
		c.Numbered(start.Add(at), uint64(number)) // repeated
		all = append(all, heartbeat{at, number})
		recent := all[max(0, len(all)-n):]
		var mean float64
		for _, h := range recent {
			mean += float64(h.at-time.Duration(h.number)*eta) / float64(len(recent))
		}
		want := start.Add(time.Duration(mean) + time.Duration(number+1)*eta + 30*time.Millisecond)
		require.WithinDuration(t, want, c.Deadline(), time.Microsecond)
	}
	// A sender that starts again, or comes back after a day, is another incarnation.
	c.Heartbeat(start.Add(1000 * time.Hour))
	require.WithinDuration(t, start.Add(1000*time.Hour+eta+30*time.Millisecond), c.Deadline(), time.Microsecond)
}

func TestConfigNamesTheField(t *testing.T) {
	for field, cfg := range map[string]Config{
		"Model": {Model: 2}, "Threshold": {Threshold: math.NaN()}, "Window": {Window: 1}, "MinStdDev": {MinStdDev: -1},
		"First": {First: -1},
	} {
		_, err := New(cfg)
		require.ErrorContains(t, err, field)
	}
	for field, cfg := range map[string]ChenConfig{
		"Interval": {}, "Margin": {Interval: 1, Margin: -1}, "Window": {Interval: 1, Window: -1},
	} {
		_, err := NewChen(cfg)
		require.ErrorContains(t, err, field)
	}
	_, err := NewFixed(0)
	require.ErrorContains(t, err, "timeout")
	_, err = NewMonitor[string](MonitorConfig{Dead: 0.5})
	require.ErrorContains(t, err, "Dead")
	_, err = NewMonitor[string](MonitorConfig{New: func() Estimator { return nil }})
	require.ErrorContains(t, err, "New")
}

func TestHeartbeatAllocatesNothing(t *testing.T) {
	a := newAccrual(t, Config{})
	m, err := NewMonitor[coterie.NodeID](MonitorConfig{})
	require.NoError(t, err)
	now := start
	m.Heartbeat("a", now)
	require.Zero(t, testing.AllocsPerRun(5000, func() {
		now = now.Add(time.Second)
		a.Heartbeat(now)
		_ = a.Phi(now.Add(time.Second))
		m.Heartbeat("a", now)
		_ = m.Phi("a", now)
		_ = m.Check(now)
	}))
}

func BenchmarkHeartbeatPhi(b *testing.B) {
	a := newAccrual(b, Config{Pause: -1}) // where phi is not simply 0
	now := start
	b.ReportAllocs()
	for b.Loop() {
		now = now.Add(time.Second)
		a.Heartbeat(now)
		_ = a.Phi(now.Add(1100 * time.Millisecond))
	}
}

// A number from the network may be any. One more than 2^63 above the last moved the expected time back by centuries, so that
// a peer that was just heard was suspected.
func TestChenTakesAnyNumber(t *testing.T) {
	for _, number := range []uint64{1 << 21, 1 << 62, 1<<63 + 5, math.MaxUint64} {
		c, err := NewChen(ChenConfig{Interval: time.Second})
		require.NoError(t, err)
		at := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
		c.Numbered(at, 1)
		c.Numbered(at.Add(time.Second), number)
		require.Equal(t, at.Add(3*time.Second), c.Deadline(), number)
	}
}

// A beat that is slower than the defaults expect is learned within some heartbeats; outages are not a beat.
func TestLearnsAnyRegularBeat(t *testing.T) {
	for _, model := range []Model{Normal, Exponential} {
		for _, every := range []time.Duration{10 * time.Millisecond, 4 * time.Second, time.Minute, 24 * time.Hour} {
			a := newAccrual(t, Config{Model: model})
			now := start
			for i := range 2000 {
				a.Heartbeat(now)
				now = now.Add(every)
				if i >= 10 {
					require.Less(t, a.Level(now), 1.0, "model %v, heartbeat %d, each %v", model, i, every)
				}
			}
			require.Greater(t, a.Level(now.Add(40*every+time.Minute)), 1.0, "a crash is found")
		}
	}
	a := newAccrual(t, Config{})
	a.Heartbeat(start)
	now, before := start, a.Deadline().Sub(start)
	for _, outage := range []time.Duration{time.Hour, time.Minute, 10 * time.Second, time.Hour, time.Minute} {
		now = now.Add(outage)
		a.Heartbeat(now)
	}
	require.Equal(t, before, a.Deadline().Sub(now))
}

// A peer that numbers its heartbeats from 1 again was restarted, and one that was paused goes on late for good.
func TestChenFollowsTheSender(t *testing.T) {
	c, err := NewChen(ChenConfig{Interval: time.Second})
	require.NoError(t, err)
	now := start
	beat := func(from, to uint64, suspected int) {
		t.Helper()
		for n := from; n <= to; n++ {
			if c.Level(now) >= 1 {
				suspected--
			}
			c.Numbered(now, n)
			now = now.Add(time.Second)
		}
		require.Zero(t, suspected)
		require.Less(t, c.Level(now), 1.0)
	}
	beat(1, 1000, 0)
	c.Numbered(now, 500) // late, or repeated
	require.Equal(t, now.Add(time.Second), c.Deadline())
	beat(1001, 1010, 0)
	now = now.Add(10 * time.Second)
	beat(1, 100, 1)                 // restarted after 10 s
	beat(1, 100, 2)                 // at once: its first heartbeats could be late ones
	now = now.Add(20 * time.Second) // paused
	beat(101, 200, 3)
}

// suspicions counts the heartbeats that come too late. The intervals repeat 100 times.
func suspicions(detector Estimator, intervals ...time.Duration) (n int) {
	now := start
	for _, interval := range slices.Repeat(intervals, 100) {
		now = now.Add(interval)
		if detector.Level(now) >= 1 {
			n++
		}
		detector.Heartbeat(now)
	}
	return n
}

func TestSenderWithoutATickerNeedsAnAccrual(t *testing.T) {
	chen, err := NewChen(ChenConfig{Interval: time.Second})
	require.NoError(t, err)
	require.Positive(t, suspicions(chen, 1100*time.Millisecond))
	require.Zero(t, suspicions(newAccrual(t, Config{}), 1100*time.Millisecond))
}

func TestLongBurstsNeedAPause(t *testing.T) {
	intervals := append(slices.Repeat([]time.Duration{time.Second}, 10), time.Minute)
	require.Equal(t, 100, suspicions(newAccrual(t, Config{}), intervals...))
	require.Zero(t, suspicions(newAccrual(t, Config{Pause: time.Minute}), intervals...))
}

func TestSampleFollowsAPeerIntoBurstsAndBack(t *testing.T) {
	a := newAccrual(t, Config{Window: 20})
	send := func(times int, intervals ...time.Duration) (deadline float64) {
		for _, interval := range slices.Repeat(intervals, times) {
			a.Heartbeat(a.last.Add(interval))
		}
		return a.Deadline().Sub(a.last).Seconds()
	}
	require.Equal(t, 8, suspicions(a, time.Millisecond, 10*time.Second))
	require.InDelta(t, 13.56, send(20, time.Hour, time.Millisecond, 10*time.Second), 0.01, "outages are not learned")
	require.InDelta(t, 303.56, send(8, 5*time.Minute, time.Second, time.Second), 0.01, "a crash loop looks like bursts")
	require.Less(t, send(5, time.Second), 6.0, "until the peer has recovered")
	require.InDelta(t, 4.56, send(40, time.Second), 0.01)
	require.InDelta(t, 4.56, send(20, time.Hour, time.Second, time.Minute, time.Second), 0.01, "unequal gaps are not a rhythm")
}

func TestBurstsAreLearnedWithoutAPause(t *testing.T) {
	intervals := append(slices.Repeat([]time.Duration{time.Millisecond}, 200), time.Minute)
	require.Equal(t, 8, suspicions(newAccrual(t, Config{Model: Exponential, Pause: -1, Window: 10}), intervals...))
}

// A simulation may begin at the zero time.
func TestFirstHeartbeatAtTheZeroTime(t *testing.T) {
	fixed, err := NewFixed(2 * time.Second)
	require.NoError(t, err)
	chen, err := NewChen(ChenConfig{Interval: time.Second})
	require.NoError(t, err)
	for _, detector := range []Estimator{fixed, chen} {
		detector.Heartbeat(time.Time{})
		require.Equal(t, time.Time{}.Add(2*time.Second), detector.Deadline())
	}
}

func TestChenRestartsItsEstimateOnlyForANewSchedule(t *testing.T) {
	c, err := NewChen(ChenConfig{Interval: time.Second})
	require.NoError(t, err)
	arrive := func(second int, number uint64) (wait float64) {
		at := start.Add(time.Duration(second) * time.Second)
		c.Numbered(at, number)
		return c.Deadline().Sub(at).Seconds()
	}
	c.Heartbeat(start.Add(time.Second)) // gets the number 1
	require.InDelta(t, 2, arrive(2, 2), 0)
	for second := 3; second < 100; second++ {
		if second%20 == 0 { // single late heartbeats do not add up
			require.Negative(t, arrive(second+3, uint64(second)))
			second += 3
		}
		arrive(second, uint64(second))
	}
	require.InDelta(t, 2, arrive(110, 99), 0, "the sender has restarted, and has reached the same number")
	require.InDelta(t, 2, arrive(2<<20, 100), 0, "the sender was suspended for weeks")
}

package phi

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// accrualMachine has a peer with jitter and outages. Its model is the list of the sampled intervals.
type accrualMachine struct {
	detector *Accrual
	cfg      Config
	now      time.Time
	sample   []time.Duration
	period   time.Duration // the longest regular interval
}

func TestPropertyAccrual(t *testing.T) {
	testsize.Checks(t, 40, 2000)
	rapid.Check(t, func(t *rapid.T) {
		m := &accrualMachine{now: start, period: time.Second, sample: []time.Duration{750 * time.Millisecond, 1250 * time.Millisecond}}
		m.cfg.Window = rapid.IntRange(2, 40).Draw(t, "window")
		m.cfg.Pause = time.Duration(rapid.IntRange(1000, 3000).Draw(t, "pause")) * time.Millisecond
		var err error
		m.detector, err = New(m.cfg)
		require.NoError(t, err)
		m.detector.Heartbeat(m.now)
		t.Repeat(rapid.StateMachineActions(m))
	})
}

func (m *accrualMachine) arrive(after time.Duration) {
	m.now = m.now.Add(after)
	m.detector.Heartbeat(m.now)
}

func (m *accrualMachine) Heartbeat(t *rapid.T) {
	interval := m.period - time.Duration(rapid.IntRange(0, 500).Draw(t, "jitter"))*time.Millisecond
	m.arrive(interval)
	m.sample = append(m.sample, interval)
}

func (m *accrualMachine) OldHeartbeat(*rapid.T) { m.detector.Heartbeat(m.now.Add(-time.Minute)) }

// Outages do not change the sample, however many there are.
func (m *accrualMachine) Outages(t *rapid.T) {
	for range rapid.IntRange(1, 3).Draw(t, "flaps") {
		for range rapid.IntRange(1, 2).Draw(t, "days") {
			m.arrive(24 * time.Hour)
		}
		m.Heartbeat(t)
	}
	for range 12 {
		m.Heartbeat(t)
	}
}

func (m *accrualMachine) SlowDown(*rapid.T) {
	m.period += time.Minute
	m.sample = []time.Duration{m.period, m.period, m.period}
	for _, interval := range m.sample {
		m.arrive(interval)
	}
}

func (m *accrualMachine) Check(t *rapid.T) {
	m.sample = m.sample[max(0, len(m.sample)-m.cfg.Window):]
	deadline := m.detector.Deadline()
	require.InDelta(t, 1, m.detector.Level(deadline), 0.001)
	at := deadline.Add(-time.Duration(rapid.IntRange(0, 1000).Draw(t, "before the deadline")) * time.Millisecond)
	want := phiByDefinition(m.sample, at.Sub(m.now), m.cfg.Pause, 100*time.Millisecond)
	require.InDelta(t, want, m.detector.Phi(at), 0.01)
}

// The sample of a peer that sends bursts has the recent gaps, and no interval from inside a burst.
func TestPropertyAccrualSamplesTheGapsBetweenBursts(t *testing.T) {
	testsize.Checks(t, 40, 2000)
	rapid.Check(t, func(t *rapid.T) {
		m := &accrualMachine{now: start, cfg: Config{Window: rapid.IntRange(2, 20).Draw(t, "window"), Pause: 3 * time.Second}}
		var err error
		m.detector, err = New(m.cfg)
		require.NoError(t, err)
		m.detector.Heartbeat(m.now)
		for gaps := 1; gaps <= 30; gaps++ {
			for range rapid.IntRange(1, 4).Draw(t, "more messages") {
				m.arrive(time.Millisecond)
			}
			gap := time.Duration(rapid.IntRange(20_000, 22_000).Draw(t, "gap")) * time.Millisecond
			m.arrive(gap)
			m.sample = append(m.sample, gap)
			if gaps >= lateAmongBursts {
				m.Check(t)
			}
		}
	})
}

// The model of Chen is the list of the delays since the sender's schedule last changed. The times are multiples of half an
// Interval, so that heartbeats also come exactly at the limits.
func TestPropertyChen(t *testing.T) {
	const interval, margin = 600 * time.Millisecond, 300 * time.Millisecond
	testsize.Checks(t, 200, 10_000)
	rapid.Check(t, func(t *rapid.T) {
		window := rapid.SampledFrom([]int{1, 2, 3, 1 << 20}).Draw(t, "window")
		c, err := NewChen(ChenConfig{Interval: interval, Margin: margin, Window: window})
		require.NoError(t, err)
		c.Numbered(start, 0)
		now, number, late := start, 0, 0
		delays, mean := []time.Duration{0}, time.Duration(0)
		for range 80 {
			now = now.Add(time.Duration(rapid.IntRange(0, 8).Draw(t, "halves")) * interval / 2)
			number += rapid.IntRange(1, 3).Draw(t, "steps")
			c.Numbered(now, uint64(number))

			scheduled := start.Add(time.Duration(number) * interval)
			delay := now.Sub(scheduled)
			late++
			if delay-mean <= interval+margin {
				late = 0
			}
			if early := mean-delay > interval+margin; early || late == 3 {
				delays, late = nil, 0
			}
			delays = append(delays, delay)
			mean = meanOf(delays[max(0, len(delays)-window):])
			require.WithinDuration(t, scheduled.Add(mean+interval+margin), c.Deadline(), time.Microsecond)
		}
	})
}

func meanOf(durations []time.Duration) time.Duration {
	var sum time.Duration
	for _, d := range durations {
		sum += d
	}
	return sum / time.Duration(len(durations))
}

// rhythm is a sender with a ticker. At each tick it sends a burst of messages.
type rhythm struct {
	period  time.Duration
	burst   int
	spacing time.Duration // between the messages of a burst
	jitter  time.Duration // the greatest delay of a burst
}

var anyRhythm = rapid.Custom(func(t *rapid.T) (r rhythm) {
	r.period = rapid.SampledFrom([]time.Duration{10, 1, 4, 5, 6, 20, 60, 86400}).Draw(t, "seconds") * time.Second
	r.burst = rapid.SampledFrom([]int{2, 1, 3, 10, 50, 300}).Draw(t, "burst")
	r.spacing = rapid.SampledFrom([]time.Duration{time.Millisecond, 0, min(r.period/2, 2*time.Second) / time.Duration(r.burst)}).Draw(t, "spacing")
	r.jitter = r.period / rapid.SampledFrom([]time.Duration{1000, 100, 10}).Draw(t, "period by jitter")
	return r
})

// Each detector learns a rhythm, and then still finds a crash.
func TestPropertyRhythms(t *testing.T) {
	const learning, rounds = 30, 100
	testsize.Checks(t, 60, 5000)
	for name, create := range map[string]func(period time.Duration) (Estimator, error){
		"normal":      func(time.Duration) (Estimator, error) { return New(Config{}) },
		"exponential": func(time.Duration) (Estimator, error) { return New(Config{Model: Exponential}) },
		"fixed":       func(period time.Duration) (Estimator, error) { return NewFixed(2 * period) },
		"chen":        func(period time.Duration) (Estimator, error) { return NewChen(ChenConfig{Interval: period}) },
	} {
		t.Run(name, rapid.MakeCheck(func(t *rapid.T) {
			r, random := anyRhythm.Draw(t, "rhythm"), rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
			if name == "exponential" && r.period < 10*time.Second { // keeps the gaps away from the deadline; see Accrual.Heartbeat
				r.spacing = 0
			}
			detector, err := create(r.period)
			require.NoError(t, err)
			now, wrong := start, 0
			for round := range rounds {
				now = start.Add(time.Duration(round)*r.period + time.Duration(random.Int64N(int64(r.jitter))))
				if round >= learning && detector.Level(now) >= 1 {
					wrong++
				}
				for range r.burst {
					detector.Heartbeat(now)
					now = now.Add(r.spacing)
				}
			}
			require.Zero(t, wrong, "rounds with a suspicion of %+v", r)
			require.Greater(t, detector.Level(now.Add(25*r.period)), 1.0)
		}))
	}
}

// monitorMachine has peers with a timeout of a second, and a watcher that calls the Monitor.
type monitorMachine struct {
	monitor *Monitor[coterie.NodeID]
	now     time.Time
	heard   map[coterie.NodeID]time.Time
	want    map[coterie.NodeID]coterie.Liveness
	told    map[coterie.NodeID]coterie.Liveness
	cancel  func()

	callback habittest.Callback // the habits of an earlier watcher
}

var anyPeer = rapid.Map(rapid.IntRange(0, 7), func(i int) coterie.NodeID { return coterie.NodeID(fmt.Sprint(i)) })

func TestPropertyMonitor(t *testing.T) {
	testsize.Checks(t, 100, 10_000)
	rapid.Check(t, func(t *rapid.T) {
		m := &monitorMachine{
			monitor: newFixedMonitor(t), now: start, cancel: func() {},
			heard: map[coterie.NodeID]time.Time{}, want: map[coterie.NodeID]coterie.Liveness{},
		}
		m.callback.Read = func() { m.monitor.Level("0", m.now) }
		m.monitor.Watch(func(coterie.NodeID, coterie.Liveness) { m.callback.Run() })
		m.Watch(t)
		t.Repeat(rapid.StateMachineActions(m))
	})
}

func (m *monitorMachine) Watch(t *rapid.T) {
	m.cancel()
	m.told = map[coterie.NodeID]coterie.Liveness{}
	removesDead, others := rapid.Bool().Draw(t, "removes the dead peer"), rapid.SliceOfN(anyPeer, 0, 2).Draw(t, "removes others")
	m.cancel = m.monitor.Watch(func(peer coterie.NodeID, state coterie.Liveness) {
		require.Contains(t, m.monitor.Peers(), peer)
		before, known := m.told[peer]
		require.False(t, known && before == state, "%s has not changed", peer)
		m.told[peer] = state
		if state != coterie.Dead {
			return
		}
		if removesDead {
			m.remove(peer)
		}
		for _, other := range others {
			m.remove(other)
		}
	})
}

func (m *monitorMachine) Heartbeat(t *rapid.T) {
	for _, peer := range rapid.SliceOf(anyPeer).Draw(t, "peers") {
		m.callback.Do(t, func() { m.monitor.Heartbeat(peer, m.now) })
		m.monitor.Heartbeat(peer, m.now.Add(-time.Minute))
		m.heard[peer], m.want[peer] = m.now, coterie.Alive
	}
}

func (m *monitorMachine) Remove(t *rapid.T) { m.remove(anyPeer.Draw(t, "peer")) }

func (m *monitorMachine) remove(peer coterie.NodeID) {
	m.monitor.Remove(peer)
	delete(m.heard, peer)
	delete(m.want, peer)
	delete(m.told, peer)
}

func (m *monitorMachine) CheckLater(t *rapid.T) {
	m.now = m.now.Add(rapid.SampledFrom([]time.Duration{300 * time.Millisecond, time.Second, 24 * time.Hour}).Draw(t, "later"))
	peers := len(m.heard)
	var next time.Time
	if m.callback.Do(t, func() { next = m.monitor.Check(m.now) }) {
		next = m.monitor.Check(m.now) // judges the remaining peers
	}
	var due []time.Time
	for peer, heard := range m.heard {
		switch silence := m.now.Sub(heard); {
		case silence >= 2*time.Second:
			m.want[peer] = coterie.Dead
		case silence >= time.Second:
			m.want[peer] = coterie.Suspect
			due = append(due, m.now.Add(100*time.Millisecond))
		default:
			due = append(due, heard.Add(time.Second))
		}
	}
	for _, at := range due {
		require.WithinRange(t, next, m.now.Add(1), at)
	}
	if len(m.heard) == peers { // otherwise the next check may be for a removed peer
		require.Contains(t, append(due, time.Time{}), next)
	}
}

func (m *monitorMachine) Check(t *rapid.T) {
	require.Equal(t, m.want, m.told)
	require.True(t, slices.Equal(slices.Sorted(maps.Keys(m.heard)), m.monitor.Peers()))
	for peer, heard := range m.heard {
		require.InDelta(t, m.now.Sub(heard).Seconds(), m.monitor.Level(peer, m.now), 1e-6)
		require.Zero(t, m.monitor.Phi(peer, m.now), "a timeout has no phi")
	}
	require.Zero(t, m.monitor.Level("unknown", m.now))
}

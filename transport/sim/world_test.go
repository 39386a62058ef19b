package sim_test

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

func TestConfigIsChecked(t *testing.T) {
	for want, change := range map[string]func(*sim.Config){
		"Config.Seed":       func(c *sim.Config) { c.Seed = 0 },
		"Config.Inbox":      func(c *sim.Config) { c.Inbox = -1 },
		"Config.MaxSkew":    func(c *sim.Config) { c.MaxSkew = -1 },
		"Config.MaxDrift":   func(c *sim.Config) { c.MaxDrift = math.NaN() },
		"Link: Loss":        func(c *sim.Config) { c.Link.Loss = 1.1 },
		"Link: Duplicate":   func(c *sim.Config) { c.Link.Duplicate = -0.1 },
		"Link: Reorder":     func(c *sim.Config) { c.Link.Reorder = math.Inf(1) },
		"Link: Bandwidth":   func(c *sim.Config) { c.Link.Bandwidth = -1 },
		"Link: MaxWait":     func(c *sim.Config) { c.Link.MaxWait = -1 },
		"Latency.Shape":     func(c *sim.Config) { c.Link.Latency.Shape = "square" },
		"Latency.Min":       func(c *sim.Config) { c.Link.Latency = sim.Fixed(-1) },
		"Latency.Spread":    func(c *sim.Config) { c.Link.Latency = sim.Uniform(2, 1) },
		"Config.StepTime":   func(c *sim.Config) { c.StepTime = 1 << 62 },
		"Sync.Spread":       func(c *sim.Config) { c.Disk.Sync = sim.Exponential(0, 1<<62) },
		"Latency.Sigma":     func(c *sim.Config) { c.Link.Latency = sim.LogNormal(0, 1, -1) },
		"Disk: Sync.Min":    func(c *sim.Config) { c.Disk.Sync = sim.Fixed(-1) },
		"Disk: Bandwidth":   func(c *sim.Config) { c.Disk.Bandwidth = -1 },
		"Disk: Slow is":     func(c *sim.Config) { c.Disk.Slow = 2 },
		"Disk: SlowFactor":  func(c *sim.Config) { c.Disk.SlowFactor = 0.5 },
		"Disk: Crash":       func(c *sim.Config) { c.Disk.Crash = 2 },
		"Disk: Down.Spread": func(c *sim.Config) { c.Disk.Down = sim.Exponential(0, -1) },
	} {
		cfg := sim.Config{Seed: 1}
		change(&cfg)
		_, err := sim.New(cfg)
		require.ErrorContains(t, err, want)
	}
	_, err := sim.New(sim.Config{Link: sim.Link{Loss: 7}})
	require.ErrorContains(t, err, "Seed")
	require.ErrorContains(t, err, "Loss", "all faults at once")
}

func TestTimeDoesNotOverflow(t *testing.T) {
	b := newBench(t, sim.Config{}, nil, "a")
	b.After(math.MaxInt64, func() { t.Error("came") })
	ran := 0
	b.After(-1, func() { ran++ })
	require.ErrorIs(t, b.RunUntil(func() bool { return ran == 2 }, 1<<61), sim.ErrLimit)
	require.Equal(t, 1, ran)
	b.run(1 << 60)
	require.Equal(t, time.Duration(1<<61+1<<60)+time.Millisecond, b.Elapsed())
}

func TestAdd(t *testing.T) {
	b := newBench(t, sim.Config{}, nil, "a")
	fresh := sim.Node{New: func(uint64) (coterie.Core, sim.App) { return &probe{}, nil }}
	require.Error(t, b.Add("a", fresh))
	require.Error(t, b.Add("", fresh))
	require.ErrorContains(t, b.Add("b", sim.Node{}), "Node.New")
	require.False(t, b.Up("b"))
	require.Nil(t, b.Core("b"))
	require.Nil(t, b.App("b"))
	require.Zero(t, b.Incarnation("b"))
	require.NoError(t, b.Add("b", fresh))
	require.NotNil(t, b.Core("b"), "before the first event")
	require.Nil(t, b.App("b"))
	require.NotNil(t, b.App("a"))
	require.Equal(t, []coterie.NodeID{"a", "b"}, b.Nodes())
	require.Panics(t, func() { b.Crash("nobody") })
	b.SetStepTime("b", time.Hour)
	b.run(time.Second)
	require.Equal(t, []string{"tick"}, b.probe("b").take())
}

func TestRestartReplaysThenTicks(t *testing.T) {
	var incarnations []uint64
	w, err := sim.New(sim.Config{Seed: 1})
	require.NoError(t, err)
	require.NoError(t, w.Add("a", sim.Node{New: func(n uint64) (coterie.Core, sim.App) {
		incarnations = append(incarnations, n)
		return &probe{}, nil
	}}))
	require.NoError(t, w.Do("a", func(_ time.Time, core coterie.Core) {
		p := core.(*probe)
		require.Equal(t, []string{"tick"}, p.calls, "the tick comes first")
		p.Save([]byte("1"))
		p.Save([]byte("2"))
	}))
	require.NoError(t, w.Run(time.Second))
	w.Crash("a")
	require.False(t, w.Up("a"))
	require.NoError(t, w.Run(time.Minute))
	require.False(t, w.Up("a"), "until Restart")
	w.Restart("a")
	w.Restart("a") // up already
	require.NoError(t, w.Run(time.Second))
	require.Equal(t, []string{"replay 1", "replay 2", "tick"}, w.Core("a").(*probe).calls)
	require.Equal(t, []uint64{1, 2}, incarnations)
}

func TestCrashFromWithinLosesTheBatch(t *testing.T) {
	b := newBench(t, sim.Config{Disk: sim.Disk{Sync: sim.Fixed(0)}}, nil, "a", "b")
	b.do("a", func(p *probe, _ time.Time) {
		p.SendEarly("b", []byte("x"))
		p.Save([]byte("r"))
		b.Crash("a")
		require.True(t, b.Up("a"), "until the batch ends")
	})
	require.False(t, b.Up("a"))
	b.run(time.Second)
	require.Empty(t, b.probe("b").calls)
	require.Empty(t, b.Records("a"))
}

func TestRandIsTheTestsOwn(t *testing.T) {
	run := func(draws int) sim.Stats {
		c, err := newCluster(sim.Config{Seed: 1, Link: sim.Link{Loss: 0.2}, Disk: sim.Disk{Crash: 0.01}}, 3, none)
		require.NoError(t, err)
		c.write(5 * time.Millisecond)
		for range draws {
			c.Rand().Uint64()
		}
		require.NoError(t, c.Run(5*time.Second))
		return c.Stats()
	}
	require.Equal(t, run(0), run(10))
	a, err := sim.New(sim.Config{Seed: 1})
	require.NoError(t, err)
	b, err := sim.New(sim.Config{Seed: 2})
	require.NoError(t, err)
	require.NotEqual(t, a.Rand().Uint64(), b.Rand().Uint64())
}

// play runs a cluster of registers through a drawn schedule, and then until it has made progress.
func play(seed uint64, disk sim.Disk, b bug, kinds ...sim.FaultKind) error {
	c, err := newCluster(sim.Config{
		Seed: seed, Disk: disk, Link: sim.Link{Loss: 0.03, Duplicate: 0.03, Reorder: 0.03},
	}, 3, b)
	if err != nil {
		return err
	}
	c.write(5 * time.Millisecond)
	if err := c.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: c.ids, Length: 5 * time.Second, Kinds: kinds})); err != nil {
		return err
	}
	before := c.count
	return c.RunUntil(func() bool { return c.count > before+5 }, 5*time.Second)
}

func TestRegisterUnderEveryFault(t *testing.T) {
	simtest.Seeds(t, testsize.N(120, 5000), func(t *testing.T, seed uint64) {
		require.NoError(t, play(seed, sim.Disk{Crash: 0.005, Slow: 0.2}, none))
	})
}

// The bug of a primary that counts its own copy before it is durable shows only while a save takes time: with a disk
// that is instant and never crashes within a save no seed finds it, with one that is modelled the first does.
func TestAckBeforeDurableNeedsAModelledDisk(t *testing.T) {
	others := slices.DeleteFunc(sim.FaultKinds(), func(k sim.FaultKind) bool { return k == sim.FaultDisk || k == sim.FaultStall })
	for seed := range testsize.Seeds(t, 80, 2000) {
		require.NoError(t, play(seed+1, sim.Disk{Sync: sim.Fixed(0)}, ackEarly, others...), "seed %d", seed+1)
	}
	requireViolation(t, play(1, sim.Disk{}, ackEarly), "acknowledged writes are on every disk")
}

func TestPlantedBugsAreFound(t *testing.T) {
	for name, b := range map[string]bug{"goes back": goBack, "replies early": replyEarly} {
		t.Run(name, func(t *testing.T) {
			found := uint64(0)
			for seed := uint64(1); seed <= 100 && found == 0; seed++ {
				if play(seed, sim.Disk{}, b) != nil {
					found = seed
				}
			}
			require.NotZero(t, found)
			require.LessOrEqual(t, found, uint64(20))
		})
	}
}

// The bug shows whenever the primary crashes within its save. What else is in the schedule, shrinking takes out.
func TestSchedulesShrink(t *testing.T) {
	testsize.Long(t)
	limits := sim.Limits{
		Nodes: []coterie.NodeID{"a", "b", "c"}, Length: 200 * time.Millisecond, MaxFor: 200 * time.Millisecond,
		Kinds: []sim.FaultKind{sim.FaultJump, sim.FaultPause, sim.FaultDisk},
	}
	var last sim.Schedule
	failed := runRapid(t, func(rt *rapid.T) {
		s := simtest.Schedules(limits).Draw(rt, "schedule")
		// The disks are faster than the network, but for what the schedule does to them.
		c, err := newCluster(sim.Config{Seed: 1, Disk: sim.Disk{Sync: sim.Fixed(100 * time.Microsecond)}}, 3, ackEarly)
		require.NoError(rt, err)
		c.write(5 * time.Millisecond)
		require.NoError(rt, c.Apply(s))
		if err := c.Run(limits.Length + 50*time.Millisecond); err != nil {
			last = s
			rt.Fatalf("%v", err)
		}
	})
	require.Contains(t, failed, "acknowledged writes are on every disk")
	require.Len(t, last, 1, "one fault is left: %v", last)
	require.Equal(t, sim.FaultDisk, last[0].Kind)
	require.Contains(t, last[0].Nodes, coterie.NodeID("a"))
	require.Len(t, last[0].Nodes, 1)
}

func TestSteadyWorldAllocatesNothing(t *testing.T) {
	if testsize.Race() {
		t.Skip("the race detector allocates")
	}
	w, err := sim.New(sim.Config{Seed: 1, Link: sim.Link{Loss: 0.01, Duplicate: 0.01, Reorder: 0.01}})
	require.NoError(t, err)
	for id, to := range map[coterie.NodeID]coterie.NodeID{"a": "b", "b": "a"} {
		require.NoError(t, w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) { return &steady{to: to}, nil }}))
	}
	require.NoError(t, w.Run(time.Minute))
	before := w.Stats().Events
	const rounds = 100
	perRun := testing.AllocsPerRun(rounds, func() { err = errors.Join(err, w.Run(10*time.Millisecond)) })
	require.NoError(t, err)
	require.Greater(t, w.Stats().Events-before, uint64(10*rounds))
	require.Zero(t, perRun)
}

// steady is a core that answers, saves and ticks forever, and allocates nothing.
type steady struct {
	coterie.Outbox
	to   coterie.NodeID
	next time.Time
}

var steadyPayload = []byte("x")

func (s *steady) Replay([]byte) error { return nil }

func (s *steady) Step(time.Time, coterie.NodeID, []byte) error {
	s.Save(steadyPayload)
	s.Keep(1)
	return nil
}

func (s *steady) Tick(now time.Time) {
	s.next = now.Add(5 * time.Millisecond)
	for range 10 {
		s.SendEarly(s.to, steadyPayload)
	}
}

func (s *steady) Ready() coterie.Ready {
	s.Wake(s.next)
	return s.Take()
}

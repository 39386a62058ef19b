package ricart

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock/internal/peertest"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

func newWorld(t *testing.T, n int, cfg sim.Config, spare uint64) *peertest.World {
	t.Helper()
	w := peertest.New(t, n, cfg, func(id coterie.NodeID, peers []coterie.NodeID) (*Core, error) {
		core, err := NewCore(Config{ID: id, Peers: peers})
		core.spare = spare
		return core, err
	})
	peertest.CheckCores(w, (*Core).check)
	return w
}

// run plays a drawn schedule over busy clients, and then asks for every name on every node.
func run(t *testing.T, seed uint64, trace *sim.Trace) (*peertest.World, error) {
	t.Helper()
	c := newWorld(t, 2+int(seed%4), sim.Config{
		Seed: seed, Trace: trace, MaxSkew: time.Second, MaxDrift: 200,
		Link: sim.Link{Loss: 0.05, Duplicate: 0.05, Reorder: 0.1},
		Disk: sim.Disk{Crash: 0.02},
	}, 1+seed%5)
	if err := c.Disturb(sim.Limits{Length: 4 * time.Second, MaxRate: 3}, "x", "y"); err != nil {
		return c, err
	}
	return c, c.Each(time.Minute, "x", "y")
}

// Whatever goes wrong, there is one holder at a time and tokens rise; once it is over, who waits is granted.
func TestExclusionAndProgressUnderFaults(t *testing.T) {
	ran, entries, resent, crashes := 0, 0, uint64(0), uint64(0)
	simtest.Seeds(t, testsize.N(150, 10_000), func(t *testing.T, seed uint64) {
		c, err := run(t, seed, nil)
		require.NoError(t, err)
		ran++
		entries += len(c.Order)
		crashes += c.Stats().Crashes
		for _, id := range c.IDs {
			resent += c.Core(id).(*Core).Resent()
		}
		require.Zero(t, c.Stats().Rejected)
	})
	t.Log(entries, "entries,", resent, "repeats,", crashes, "crashes")
	if testsize.FixedSample() { // it did not pass by doing nothing
		require.Greater(t, entries, 10*ran)
		require.Greater(t, resent, uint64(10*ran))
		require.Positive(t, crashes)
	}
}

func TestDeterministic(t *testing.T) {
	simtest.RequireDeterministic(t, func(trace *sim.Trace) {
		_, err := run(t, 7, trace)
		require.NoError(t, err)
	})
}

// On faultless links, 2(n-1) messages an entry: alone and with everybody at once.
func TestMessagesPerEntry(t *testing.T) {
	for _, n := range []int{1, 2, 3, 9} {
		t.Run(fmt.Sprint("n=", n), func(t *testing.T) {
			c := newWorld(t, n, sim.Config{Seed: 1}, spareTimes)
			c.Hold = func() time.Duration { return 3 * time.Millisecond }
			per := uint64(2 * (n - 1))
			for i := range 5 {
				c.Request(c.IDs[i%n], "x")
				require.NoError(t, c.Run(50*time.Millisecond))
				require.Len(t, c.Order, i+1)
				require.Equal(t, per*uint64(i+1), c.Stats().Sent)
			}
			for _, id := range c.IDs {
				c.Request(id, "x")
			}
			require.NoError(t, c.Run(time.Second))
			require.Len(t, c.Order, 5+n)
			require.Equal(t, per*uint64(5+n), c.Stats().Sent)
			for _, id := range c.IDs {
				require.Zero(t, c.Core(id).(*Core).Resent())
			}
			require.LessOrEqual(t, c.Stats().Records, uint64(n)) // a bound each, for all entries
		})
	}
}

// Who asks at one time enters in the order of ids, and one message delay after the exit before.
func TestOrderAndDelay(t *testing.T) {
	latency := time.Millisecond
	c := newWorld(t, 5, sim.Config{
		Seed: 1, StepTime: -1, Link: sim.Link{Latency: sim.Fixed(latency)}, Disk: sim.Disk{Sync: sim.Fixed(0)},
	}, spareTimes)
	hold := 5 * time.Millisecond
	c.Hold = func() time.Duration { return hold }
	for i := range c.IDs {
		c.Request(c.IDs[len(c.IDs)-1-i], "x")
	}
	begun := c.Now()
	require.NoError(t, c.RunUntil(func() bool { return len(c.Order) == len(c.IDs) }, time.Second))
	require.Equal(t, c.IDs, c.Order)
	require.Equal(t, 2*latency+time.Duration(len(c.IDs)-1)*(hold+latency), c.Now().Sub(begun))
}

// A node that is down blocks everybody, and no longer than that: also if it held the name when it crashed.
func TestCrashedNodeBlocksUntilItIsBack(t *testing.T) {
	for _, crash := range []int{0, 2} { // the holder, and one that wants nothing
		c := newWorld(t, 3, sim.Config{Seed: 1}, spareTimes)
		c.Hold = func() time.Duration { return time.Hour }
		c.Request(c.IDs[0], "x")
		require.NoError(t, c.Run(50*time.Millisecond))
		require.Len(t, c.Order, 1)
		c.Crash(c.IDs[crash])
		if crash != 0 {
			c.Release(c.IDs[0], "x")
		}
		c.Request(c.IDs[1], "x")
		require.NoError(t, c.Run(10*time.Second))
		require.Len(t, c.Order, 1)
		c.Restart(c.IDs[crash])
		require.NoError(t, c.RunUntil(func() bool { return len(c.Order) == 2 }, maxWait*100*time.Millisecond+time.Second))
		require.Positive(t, c.Core(c.IDs[1]).(*Core).Resent())
	}
}

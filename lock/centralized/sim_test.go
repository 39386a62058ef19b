package centralized

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/internal/peertest"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// world is a group whose election is as wrong as the test wants it.
type world struct {
	*peertest.World
	lost   time.Duration
	leader coterie.NodeID // whom follow named last
}

func newWorld(t *testing.T, n int, cfg sim.Config, lost time.Duration) *world {
	t.Helper()
	return newWorldOf(t, n, cfg, lost, func(_ coterie.NodeID, _ []coterie.NodeID, core *Core) peertest.Core { return core })
}

// newWorldOf has nodes that are made of a core by wrap.
func newWorldOf(
	t *testing.T, n int, cfg sim.Config, lost time.Duration,
	wrap func(id coterie.NodeID, peers []coterie.NodeID, core *Core) peertest.Core,
) *world {
	t.Helper()
	c := &world{lost: lost}
	c.World = peertest.New(t, n, cfg, func(id coterie.NodeID, peers []coterie.NodeID) (peertest.Core, error) {
		core, err := NewCore(Config{ID: id, Peers: peers, Lost: lost, Resend: max(lost/backoff, 0)})
		if c.World != nil { // an election tells who starts
			c.After(time.Millisecond, func() {
				if c.leader != "" {
					c.do(id, func(now time.Time, core *Core) { core.Follow(now, c.leader) })
				}
			})
		}
		return wrap(id, peers, core), err
	})
	if lost >= 0 { // only within an epoch tokens rise in the order of entries, not of grants
		c.Epoch = epochOf
	}
	peertest.CheckCores(c.World, func(core peertest.Core) error { return lockOf(core).check() })
	return c
}

func epochOf(token uint64) uint64 { return token >> entryBits }

func lockOf(core coterie.Core) *Core {
	if b, ok := core.(*beside); ok {
		return b.Core
	}
	return core.(*Core)
}

func (c *world) core(id coterie.NodeID) *Core { return lockOf(c.Core(id)) }

func (c *world) do(id coterie.NodeID, f func(now time.Time, core *Core)) {
	if c.Up(id) {
		_ = c.Do(id, func(now time.Time, core coterie.Core) { f(now, lockOf(core)) })
	}
}

// follow tells all nodes whom to follow.
func (c *world) follow(leader coterie.NodeID) {
	c.leader = leader
	for _, id := range c.IDs {
		c.do(id, func(now time.Time, core *Core) { core.Follow(now, leader) })
	}
}

// opine lets the election name somebody else now and then, often one node to some and another to others, or nobody.
func (c *world) opine() {
	if !c.Busy {
		return
	}
	leader, other := c.IDs[c.Rand().IntN(len(c.IDs))], append(c.IDs, "")[c.Rand().IntN(len(c.IDs)+1)]
	for _, id := range c.IDs {
		c.do(id, func(now time.Time, core *Core) {
			if c.Rand().IntN(4) > 0 {
				core.Follow(now, leader)
			} else {
				core.Follow(now, other)
			}
		})
	}
	pause := 500 * time.Millisecond
	if c.lost > 0 {
		pause = 3 * time.Second // else no epoch ever opens while some are cut off
	}
	c.After(time.Duration(c.Rand().Int64N(int64(pause))), c.opine)
}

// climate plays a drawn schedule over busy clients and a bad election.
func climate(t *testing.T, seed uint64, n int, lost time.Duration, trace *sim.Trace) (*world, error) {
	t.Helper()
	c := newWorld(t, n, sim.Config{
		Seed: seed, Trace: trace, MaxSkew: time.Second, MaxDrift: 200,
		Link: sim.Link{Loss: 0.05, Duplicate: 0.05, Reorder: 0.1},
		Disk: sim.Disk{Crash: 0.01},
	}, lost)
	if short := c.Hold; lost > 0 { // so that some are held longer than a silent node is borne with
		c.Hold = func() time.Duration {
			if c.Rand().IntN(8) == 0 {
				return 50 * short()
			}
			return short()
		}
		c.After(time.Second, c.cutOff)
	}
	c.After(time.Millisecond, c.opine)
	return c, c.Disturb(sim.Limits{Length: 4 * time.Second, MaxFor: 2 * time.Second, MaxRate: 3}, "x", "y")
}

// cutOff parts a holder from the others for a while, now and then.
func (c *world) cutOff() {
	if !c.Busy {
		return
	}
	c.Partition()
	for _, id := range c.IDs {
		if c.Holds(id, "x") && c.Rand().IntN(2) == 0 {
			c.Partition([]coterie.NodeID{id})
			break
		}
	}
	c.After(time.Duration(c.Rand().Int64N(int64(time.Second))), c.cutOff)
}

// Whatever goes wrong, and whoever is elected, there is one holder at a time and tokens rise, if nobody is ever given
// up; once it is over, who waits is granted.
func TestNeverTwo(t *testing.T) {
	ran, entries, claims := 0, 0, uint64(0)
	simtest.Seeds(t, testsize.N(100, 10_000), func(t *testing.T, seed uint64) {
		c, err := climate(t, seed, 2+int(seed%4), -1, nil)
		require.NoError(t, err)
		c.follow(c.IDs[seed%uint64(len(c.IDs))])
		require.NoError(t, c.Each(time.Minute, "x", "y"))
		require.Zero(t, c.Stats().Rejected)
		require.Zero(t, c.Lost)
		ran++
		entries += len(c.Order)
		for _, id := range c.IDs {
			if c.Up(id) {
				claims += c.core(id).Stats().Claims
			}
		}
	})
	t.Log(entries, "entries,", claims, "claims")
	if testsize.FixedSample() { // it did not pass by doing nothing
		require.Greater(t, entries, 10*ran)
		require.Greater(t, claims, uint64(ran))
	}
}

// With silent nodes given up that holds within each epoch, a majority goes on without the others, and when all can
// talk again nobody believes in a name that another one holds.
func TestFailoverUnderFaults(t *testing.T) {
	ran, entries, gone, givenUp := 0, 0, 0, uint64(0)
	simtest.Seeds(t, max(testsize.N(50, 5000), 20), func(t *testing.T, seed uint64) {
		c, err := climate(t, seed, 5, 320*time.Millisecond, nil)
		require.NoError(t, err)
		c.Crash(c.IDs[seed%5])
		c.Crash(c.IDs[(seed+1)%5])
		c.follow(c.IDs[(seed+2)%5])
		require.NoError(t, c.Each(time.Minute, "x", "y"))
		c.Restart(c.IDs[seed%5])
		require.NoError(t, c.Each(time.Minute, "x", "y"))
		c.Epoch = nil // from now on nobody needs to be given up
		require.NoError(t, c.Each(time.Minute, "x", "y"))
		ran++
		entries += len(c.Order)
		gone += c.Lost
		for _, id := range c.IDs {
			if c.Up(id) {
				givenUp += c.core(id).Stats().GivenUp
			}
		}
	})
	t.Log(entries, "entries,", gone, "forfeited,", givenUp, "given up")
	if testsize.FixedSample() {
		require.Greater(t, entries, 10*ran)
		require.Greater(t, givenUp, uint64(2*ran))
		require.Greater(t, gone, ran/10)
	}
}

func TestDeterministic(t *testing.T) {
	simtest.RequireDeterministic(t, func(trace *sim.Trace) {
		_, err := climate(t, 7, 4, 320*time.Millisecond, trace)
		require.NoError(t, err)
	})
}

// settled is a world without faults whose first node coordinates.
func settled(t *testing.T, n int, cfg sim.Config, lost time.Duration) *world {
	t.Helper()
	c := newWorld(t, n, cfg, lost)
	c.follow(c.IDs[0])
	require.NoError(t, c.Run(50*time.Millisecond))
	_, open := c.core(c.IDs[0]).Coordinates()
	require.True(t, open)
	return c
}

// On faultless links, three messages an entry and none at the coordinator: alone and with everybody at once. A failover
// is a claim and a promise with each other node.
func TestMessagesPerEntry(t *testing.T) {
	for _, n := range []int{1, 2, 3, 9, 25} {
		t.Run(fmt.Sprint("n=", n), func(t *testing.T) {
			c := settled(t, n, sim.Config{Seed: 1}, 0)
			c.Hold = func() time.Duration { return time.Millisecond }
			sent, records := uint64(2*(n-1)), c.Stats().Records
			require.Equal(t, sent, c.Stats().Sent)
			for i := range 5 {
				c.Request(c.IDs[i%n], "x")
				require.NoError(t, c.Run(20*time.Millisecond))
				require.Len(t, c.Order, i+1)
				if i%n > 0 {
					sent += 3
				}
				require.Equal(t, sent, c.Stats().Sent)
			}
			for _, id := range c.IDs {
				c.Request(id, "x")
			}
			require.NoError(t, c.Run(time.Second))
			require.Len(t, c.Order, 5+n)
			require.Equal(t, sent+3*uint64(n-1), c.Stats().Sent)
			require.Equal(t, records, c.Stats().Records, "an entry needs no disk")
			for _, id := range c.IDs {
				require.Zero(t, c.core(id).Stats().Repeats)
			}
		})
	}
}

// Who asks first enters first, two message delays after the exit before.
func TestOrderAndDelay(t *testing.T) {
	latency, hold := time.Millisecond, 5*time.Millisecond
	c := settled(t, 5, sim.Config{
		Seed: 1, StepTime: -1, Link: sim.Link{Latency: sim.Fixed(latency)}, Disk: sim.Disk{Sync: sim.Fixed(0)},
	}, 0)
	c.Hold = func() time.Duration { return hold }
	want := []coterie.NodeID{c.IDs[3], c.IDs[1], c.IDs[4], c.IDs[2]}
	begun := c.Now()
	for _, id := range want {
		c.Request(id, "x")
		require.NoError(t, c.Run(10*time.Microsecond))
	}
	require.NoError(t, c.RunUntil(func() bool { return len(c.Order) == len(want) }, time.Second))
	require.Equal(t, want, c.Order)
	require.Equal(t, 2*latency+3*(hold+2*latency), c.Now().Sub(begun))
}

// Of the two coordinators that a split network elects, the one in the minority opens nothing, and one that was there
// before gives no holder up.
func TestMinorityOpensNothing(t *testing.T) {
	c := settled(t, 5, sim.Config{Seed: 1}, 0)
	minority, majority := c.IDs[:2], c.IDs[2:]
	c.Hold = func() time.Duration { return time.Hour }
	c.Request(c.IDs[4], "x")
	require.NoError(t, c.Run(50*time.Millisecond))
	c.Partition(minority, majority)
	for _, id := range c.IDs {
		c.do(id, func(now time.Time, core *Core) {
			if core.self < 2 {
				core.Follow(now, c.IDs[1])
			} else {
				core.Follow(now, c.IDs[2])
			}
		})
	}
	c.Request(c.IDs[0], "x") // held on the other side
	c.Request(c.IDs[1], "y")
	c.Request(c.IDs[3], "y")
	require.NoError(t, c.Run(time.Minute))
	require.Equal(t, []coterie.NodeID{c.IDs[4], c.IDs[3]}, c.Order)
	for _, id := range minority {
		_, open := c.core(id).Coordinates()
		require.False(t, open)
	}
	c.Heal()
	c.follow(c.IDs[1])
	require.NoError(t, c.Run(10*time.Second))
	_, open := c.core(c.IDs[1]).Coordinates()
	require.True(t, open)
	require.Len(t, c.Order, 2) // y is held still: the failover found out
	c.Release(c.IDs[3], "y")
	require.NoError(t, c.RunUntil(func() bool { return len(c.Order) == 3 }, time.Second))
	require.Greater(t, c.Tokens[2], c.Tokens[1])
}

// The coordinator dies, and what was held is held on.
func TestHeldThroughFailover(t *testing.T) {
	for _, lost := range []time.Duration{0, -1} {
		c := settled(t, 3, sim.Config{Seed: 2}, lost)
		c.Hold = func() time.Duration { return time.Hour }
		c.Request(c.IDs[1], "x")
		require.NoError(t, c.Run(50*time.Millisecond))
		c.Request(c.IDs[2], "x")
		c.Crash(c.IDs[0])
		c.follow(c.IDs[2])
		require.NoError(t, c.Run(4900*time.Millisecond)) // the one that crashed may hold anything
		_, open := c.core(c.IDs[2]).Coordinates()
		require.False(t, open)
		require.NoError(t, c.Run(time.Second))
		_, open = c.core(c.IDs[2]).Coordinates()
		require.Equal(t, lost == 0, open, "with Lost negative nobody is given up")
		require.Len(t, c.Order, 1)
		c.Restart(c.IDs[0])
		require.NoError(t, c.Run(5*time.Second))
		require.Len(t, c.Order, 1)
		c.Release(c.IDs[1], "x")
		require.NoError(t, c.RunUntil(func() bool { return len(c.Order) == 2 }, 2*time.Second))
		require.Greater(t, c.Tokens[1], c.Tokens[0])
		require.Zero(t, c.Lost)
	}
}

// A holder that crashed keeps the others waiting for Lost, or until it is back if nobody is ever given up.
func TestCrashedHolder(t *testing.T) {
	for _, lost := range []time.Duration{0, -1} {
		c := settled(t, 3, sim.Config{Seed: 3}, lost)
		c.Hold = func() time.Duration { return time.Hour }
		c.Request(c.IDs[1], "x")
		require.NoError(t, c.Run(50*time.Millisecond))
		c.Crash(c.IDs[1])
		c.Request(c.IDs[2], "x")
		err := c.RunUntil(func() bool { return len(c.Order) == 2 }, 5500*time.Millisecond)
		if lost < 0 {
			require.ErrorIs(t, err, sim.ErrLimit)
			c.Restart(c.IDs[1])
			require.NoError(t, c.RunUntil(func() bool { return len(c.Order) == 2 }, 2*time.Second))
			continue
		}
		require.NoError(t, err)
		require.Greater(t, c.Tokens[1], c.Tokens[0])
		require.EqualValues(t, 1, c.core(c.IDs[0]).Stats().GivenUp)
		// Another one that waits for it does not wait for Lost again.
		c.Release(c.IDs[2], "x")
		c.Request(c.IDs[0], "x")
		require.NoError(t, c.RunUntil(func() bool { return len(c.Order) == 3 }, 100*time.Millisecond))
	}
}

// A holder that is cut off is given up, told so when it can be reached, and its token rejected meanwhile.
func TestForfeited(t *testing.T) {
	c := settled(t, 3, sim.Config{Seed: 4}, 0)
	c.Hold = func() time.Duration { return time.Hour }
	c.Request(c.IDs[1], "x")
	c.Request(c.IDs[1], "z")
	require.NoError(t, c.Run(50*time.Millisecond))
	c.Partition(c.IDs[1:2], []coterie.NodeID{c.IDs[0], c.IDs[2]})
	c.Request(c.IDs[2], "x")
	require.NoError(t, c.RunUntil(func() bool { return len(c.Order) == 3 }, 6*time.Second))
	require.ErrorIs(t, c.Fence.Check("x", c.Tokens[0]), lock.ErrStale)
	require.Zero(t, c.Lost)
	c.Heal()
	require.NoError(t, c.RunUntil(func() bool { return c.Lost == 2 }, 2*time.Second)) // z as well
	require.True(t, c.Holds(c.IDs[2], "x"))
	c.Request(c.IDs[1], "z")
	require.NoError(t, c.RunUntil(func() bool { return len(c.Order) == 4 }, time.Second))
	sent := c.Stats().Sent
	require.NoError(t, c.Run(time.Minute))
	require.Equal(t, sent, c.Stats().Sent, "all are told")
}

// A leader that another node overtook without being elected hears of it from those that wait, and claims above.
func TestOvertakenLeaderClaimsAgain(t *testing.T) {
	c := settled(t, 3, sim.Config{Seed: 5}, 0)
	c.Cut(c.IDs[1], c.IDs[0])
	c.do(c.IDs[1], func(now time.Time, core *Core) { core.Follow(now, core.cfg.ID) })
	require.NoError(t, c.Run(20*time.Millisecond))
	c.do(c.IDs[1], func(now time.Time, core *Core) { core.Follow(now, c.IDs[0]) })
	c.Crash(c.IDs[1])
	c.Restart(c.IDs[1])
	c.Heal()
	c.follow(c.IDs[0])
	c.Request(c.IDs[2], "x")
	require.NoError(t, c.RunUntil(func() bool { return len(c.Order) == 1 }, 2*time.Second))
}

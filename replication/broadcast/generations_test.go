package broadcast

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// replace ends a node for good, and starts a new one. The other nodes get the new lists at their next start.
func (c *world) replace(lost, fresh coterie.NodeID) {
	c.Crash(lost)
	c.dead[lost] = true
	c.cfg.FormerPeers = append(slices.Clip(c.cfg.FormerPeers), c.cfg.Peers)
	c.cfg.Peers = append(slices.DeleteFunc(slices.Clone(c.cfg.Peers), func(id coterie.NodeID) bool { return id == lost }), fresh)
	c.ids = append(slices.Clip(c.ids), fresh)
	c.add(fresh)
}

// Two nodes are replaced under load, and the others restart one by one. The promises hold across the generations.
func TestPromisesHoldWhileNodesAreReplaced(t *testing.T) {
	for _, order := range orders[1:] {
		t.Run(order.String(), func(t *testing.T) {
			simtest.Seeds(t, testsize.N(3, 300), func(t *testing.T, seed uint64) {
				simcfg := sim.Config{Seed: seed, Link: harsh.Link}
				c := newWorld(t, 3+int(seed%3), simcfg, Config{Order: order, ElectionTimeout: 60 * time.Millisecond})
				c.busy = true
				for _, id := range c.ids {
					c.client(id, 200*time.Millisecond)
				}
				for i := range 2 {
					require.NoError(t, c.Run(2*time.Second))
					fresh := coterie.NodeID(fmt.Sprint("a", i)) // it sorts before the other names
					c.replace(c.cfg.Peers[c.Rand().IntN(len(c.cfg.Peers))], fresh)
					c.client(fresh, 200*time.Millisecond)
					for _, id := range c.cfg.Peers {
						c.Crash(id)
						c.Restart(id)
						require.NoError(t, c.Run(time.Duration(c.Rand().IntN(200))*time.Millisecond))
					}
				}
				c.busy = false
				require.NoError(t, c.Run(3*time.Second))
				first := c.serial + 1
				for _, id := range c.cfg.Peers {
					require.True(t, c.broadcast(id))
				}
				require.NoError(t, c.Run(20*time.Second))
				require.NoError(t, c.agreed())
				require.NoError(t, c.lasting(first))
			})
		})
	}
}

// The new majority of n01 and z does not meet the old majority of n00 and n02, which has ordered a message.
func TestNewMajorityWaitsForTheRoundsOfTheOld(t *testing.T) {
	c := newWorld(t, 3, calm, Config{Order: Total})
	require.NoError(t, c.Run(time.Second))
	c.Crash("n01")
	require.True(t, c.broadcast("n02"))
	require.NoError(t, c.Run(time.Second))
	require.Equal(t, 2, c.toldAll())
	c.Crash("n00")
	c.replace("n02", "z")
	c.Restart("n01")
	require.NoError(t, c.Run(time.Second))
	require.True(t, c.broadcast("n01"))
	require.NoError(t, c.Run(10*time.Second))
	require.Equal(t, 2, c.toldAll())

	c.Restart("n00")
	require.NoError(t, c.RunUntil(func() bool { return len(c.logs["z"].delivered) == 2 }, time.Minute))
	require.Equal(t, []name{{"n02", 1}, {"n01", 1}}, c.logs["z"].delivered)
}

// The first round of a generation needs no message. Afterwards the new node counts as each other node does.
func TestNewNodeCountsInAnIdleGroup(t *testing.T) {
	c := newWorld(t, 3, calm, Config{Order: Total})
	require.NoError(t, c.Run(time.Second))
	c.replace("n02", "z")
	for _, id := range ids(2) {
		c.Crash(id)
		c.Restart(id)
	}
	require.NoError(t, c.Run(10*time.Second))
	before := c.Stats().Sent
	require.NoError(t, c.Run(time.Hour))
	require.Equal(t, before, c.Stats().Sent, "an idle group is silent")
	c.Crash("n00")
	require.True(t, c.broadcast("z"))
	require.NoError(t, c.RunUntil(func() bool { return c.toldAll() == 2 }, time.Minute))
}

func TestWrongFormerPeersAreRejected(t *testing.T) {
	type list = []coterie.NodeID
	for want, former := range map[string][]list{
		"names a node twice": {{"a", "b", "b"}},
		"choose a new name":  {{"a", "b", "c"}, {"a", "b", "d"}},
		"fewer than half":    {{"a", "x", "y"}},
		"the limit of each":  {ids(maxPeers)},
	} {
		_, err := NewCore(Config{ID: "a", Peers: list{"a", "b", "c"}, FormerPeers: former, Order: Total, Seed: 1})
		require.ErrorContains(t, err, want)
	}
	later := newCore(t, Total, func(cfg *Config) { cfg.FormerPeers = []list{{"a", "b", "x"}} })
	later.Tick(start)
	require.ErrorContains(t, newCore(t, Total).Replay(later.encodeState()), "Config.FormerPeers")
}

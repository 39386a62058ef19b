package scuttlebutt

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// cluster is a simulated group that checks the size of every packet.
type cluster struct {
	*sim.World
	t   *testing.T
	ids []coterie.NodeID
}

func newCluster(t *testing.T, cfg sim.Config, n int) cluster {
	world, err := sim.New(cfg)
	require.NoError(t, err)
	c := cluster{World: world, t: t}
	for i := range n {
		c.ids = append(c.ids, coterie.NodeID(fmt.Sprint("n", i)))
	}
	for _, id := range c.ids {
		require.NoError(t, world.Add(id, sim.Node{
			New: func(uint64) (coterie.Core, sim.App) {
				core, err := NewCore(Config{ID: id, Group: "test", Peers: c.ids, Seed: world.Rand().Uint64()})
				require.NoError(t, err)
				return core, nil
			},
			Check: func(_ coterie.NodeID, payload []byte) error {
				if len(payload) > 1400 {
					t.Fatalf("packet of %d bytes", len(payload))
				}
				return nil
			},
		}))
	}
	return c
}

func (c cluster) core(id coterie.NodeID) *Core { return c.Core(id).(*Core) }

func (c cluster) converged() bool {
	for _, id := range c.ids {
		for _, s := range c.core(id).peers {
			if own := c.core(s.owner).own; s.mark != own.mark || !slices.Equal(s.entries, own.entries) {
				return false
			}
		}
	}
	return true
}

func (c cluster) requireConvergence() {
	for seconds := 0; !c.converged(); seconds++ {
		require.Less(c.t, seconds, 20)
		require.NoError(c.t, c.Run(time.Second))
	}
}

func TestTwoHundredNodesConvergeAfterAPartition(t *testing.T) {
	testsize.Long(t)
	c := newCluster(t, sim.Config{Seed: 1, Link: sim.Link{Loss: 0.02}}, 200)
	c.Partition(c.ids[:80], c.ids[80:])
	for _, id := range c.ids {
		c.Do(id, func(time.Time, coterie.Core) { c.core(id).Set("load", string(id)) })
	}
	require.NoError(t, c.Run(2*time.Second))
	require.False(t, c.converged())
	c.Heal()
	c.requireConvergence()
	require.Len(t, c.core("n0").Values("load"), 200)
}

// noGaps checks the invariant of the paper.
func (c cluster) noGaps(*sim.World) error {
	up := slices.DeleteFunc(slices.Clone(c.ids), func(id coterie.NodeID) bool { return !c.Up(id) })
	for _, reader := range up {
		for _, owner := range up {
			s, own := c.core(reader).states[owner], c.core(owner).own
			for _, e := range own.entries {
				if s.generation == own.generation && e.version <= s.version && !slices.Contains(s.entries, e) {
					return fmt.Errorf("%s lacks version %d of %s", reader, e.version, owner)
				}
			}
		}
	}
	return nil
}

func runWithFaults(t *testing.T, cfg sim.Config) {
	c := newCluster(t, cfg, 4)
	c.Invariant("no gaps", c.noGaps)
	for i := range 300 {
		id, key, size := c.ids[i%4], fmt.Sprint(c.Rand().IntN(12)), c.Rand().IntN(500)
		c.After(time.Duration(i)*30*time.Millisecond, func() {
			c.Do(id, func(time.Time, coterie.Core) {
				if size < 100 {
					c.core(id).Delete(key)
				} else {
					require.NoError(t, c.core(id).Set(key, strings.Repeat("x", size)))
				}
			})
		})
	}
	require.NoError(t, c.Play(sim.DrawSchedule(cfg.Seed, sim.Limits{Nodes: c.ids, Length: 10 * time.Second})))
	require.NoError(t, c.Run(time.Second))
	c.requireConvergence()
}

func TestTheOldestChangesGoFirstInBoundedPacketsUnderAllFaults(t *testing.T) {
	simtest.Seeds(t, testsize.N(10, 1000), func(t *testing.T, seed uint64) { runWithFaults(t, sim.Config{Seed: seed}) })
}

// busyCluster has 40 nodes. All but n0 rewrite more bytes than the packets carry.
func busyCluster(t *testing.T, seed uint64) (c cluster, secondsUntil func(reached func(*Core) bool) int) {
	c = newCluster(t, sim.Config{Seed: seed}, 40)
	writes := 0
	second := func() {
		for _, id := range c.ids[1:] {
			c.Do(id, func(time.Time, coterie.Core) {
				for key := range 5 {
					writes++
					require.NoError(t, c.core(id).Set(fmt.Sprint(key), fmt.Sprintf("%0400d", writes)))
				}
			})
		}
		require.NoError(t, c.Run(time.Second))
	}
	for range 5 {
		second()
	}
	return c, func(reached func(*Core) bool) (seconds int) {
		for ; seconds < 300 && slices.ContainsFunc(c.ids, func(id coterie.NodeID) bool { return !reached(c.core(id)) }); seconds++ {
			second()
		}
		return seconds
	}
}

func TestBusyNodesStarveNoOtherNode(t *testing.T) {
	testsize.Long(t)
	simtest.Seeds(t, testsize.N(1, 50), func(t *testing.T, seed uint64) {
		c, secondsUntil := busyCluster(t, seed)
		set := func(key, value string) (has func(*Core) bool) {
			c.Do("n0", func(time.Time, coterie.Core) { require.NoError(t, c.core("n0").Set(key, value)) })
			return func(core *Core) bool { _, ok := core.Get("n0", key); return ok }
		}
		hasSetting := set("setting", "on")
		require.Less(t, secondsUntil(hasSetting), 10, "one change")
		c.Crash("n0")
		c.Restart("n0")
		require.Less(t, secondsUntil(func(core *Core) bool { return !hasSetting(core) }), 10, "a restart")
		for key := range 200 {
			set(fmt.Sprint(key), "")
		}
		require.Less(t, secondsUntil(set("last", "")), 300, "a lag above the lags of the busy nodes")
	})
}

func TestTheSameSeedGivesTheSameTrace(t *testing.T) {
	simtest.RequireDeterministic(t, func(trace *sim.Trace) { runWithFaults(t, sim.Config{Seed: 3, Trace: trace}) })
}

func TestARestartWithAnEarlierClockReplacesTheOldKeys(t *testing.T) {
	c := newCluster(t, sim.Config{Seed: 1}, 3)
	require.NoError(t, c.core("n0").Set("old", "1"))
	c.requireConvergence()
	c.Crash("n0")
	c.Restart("n0")
	c.core("n0").roundAt = time.Time{}
	c.core("n0").Tick(c.Now().Add(-time.Hour))
	require.NoError(t, c.core("n0").Set("new", "2"))
	c.requireConvergence()
	require.Empty(t, c.core("n1").Values("old"))
	require.EqualValues(t, 1, c.core("n0").Metrics().Outdated)
}

func TestKeysAndTombstonesAreBounded(t *testing.T) {
	c := newCluster(t, sim.Config{Seed: 1}, 2)
	writer := c.core("n0")
	require.ErrorIs(t, writer.Set("k", strings.Repeat("x", MaxEntry)), coterie.ErrTooLarge)
	for i := range MaxKeys {
		require.NoError(t, writer.Set(fmt.Sprint(i), ""))
	}
	require.ErrorIs(t, writer.Set("more", ""), coterie.ErrTooLarge)
	c.requireConvergence()
	writer.Delete("7")
	require.NoError(t, writer.Set("more", ""))
	c.requireConvergence()
	require.Empty(t, c.core("n1").Values("7"), "the reader never saw the tombstone")
}

func TestAFormerPeerStaysForgotten(t *testing.T) {
	c := newCluster(t, sim.Config{Seed: 1}, 3)
	require.NoError(t, c.core("n0").Set("k", "v"))
	c.requireConvergence()
	require.NoError(t, c.core("n1").SetPeers("n2"))
	require.Equal(t, []any{Change{Node: "n0", Key: "k", Deleted: true}}, c.core("n1").Ready().Events)
	require.NoError(t, c.Run(3*time.Second))
	require.Empty(t, c.core("n1").Values("k"))
}

func TestADeltaAfterAGapIsIgnored(t *testing.T) {
	core, _ := NewCore(Config{ID: "b", Peers: []coterie.NodeID{"a"}, Seed: 1, UnsafeAcceptUnnamed: true})
	late := state{"a", mark{7, 4}, []entry{{key: "k", version: 5}}}
	for _, delta := range []state{late, {owner: "a", mark: mark{generation: 7}}, late} {
		core.merge(delta)
		require.Empty(t, core.Values("k"))
	}
}

func TestConfigNamesTheWrongFields(t *testing.T) {
	_, err := NewCore(Config{Peers: []coterie.NodeID{""}, Interval: -1, MaxPacket: 100})
	for _, field := range []string{"ID", "Peers", "Seed", "Interval", "MaxPacket"} {
		require.ErrorContains(t, err, "Config."+field)
	}
	_, err = Start(Config{ID: "a"})
	require.ErrorContains(t, err, "Config.Transport")
}

func samplePackets() (digest, deltas packet) {
	s := state{"a", mark{7, 3}, []entry{{"k", "v", 1, false}, {"x", "", 3, true}}}
	digest, deltas = newPacket(kindDigest, minPacket), newPacket(kindDeltas, minPacket)
	digest.addMark(&s)
	deltas.addDelta(s.since(mark{}))
	return digest, deltas
}

func TestGoldenFormat(t *testing.T) {
	golden, err := os.ReadFile("testdata/packets.hex")
	require.NoError(t, err)
	digest, deltas := samplePackets()
	require.Equal(t, string(golden), fmt.Sprintf("%x\n%x\n", digest.bytes, deltas.bytes))
	_, _, err = decode([]byte{2})
	require.ErrorAs(t, err, new(*coterie.FormatError))
}

func FuzzStep(f *testing.F) {
	digest, deltas := samplePackets()
	f.Add(digest.bytes)
	f.Add(deltas.bytes)
	f.Fuzz(func(t *testing.T, payload []byte) {
		core, _ := NewCore(Config{ID: "b", Peers: []coterie.NodeID{"a"}, Seed: 1, UnsafeAcceptUnnamed: true})
		if core.Step(time.Unix(1, 0), "a", payload) != nil {
			require.True(t, core.out.Empty())
		}
		for _, e := range core.Ready().Send {
			_, _, err := decode(e.Payload)
			require.NoError(t, err)
		}
	})
}

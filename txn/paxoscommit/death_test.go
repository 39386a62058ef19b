package paxoscommit

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
	"github.com/coterie-go/coterie/txn"
)

// beyondTimeout is longer than any wait for a coordinator.
const beyondTimeout = 3 * leastTimeout

var parties = []coterie.NodeID{"web", "p0", "p1", "a0", "a1", "a2"}

func (c *cluster) core(id coterie.NodeID) *Core { return c.Core(id).(*Core) }

// noteStates adds the states of all running nodes to a set.
func (c *cluster) noteStates(seen map[string]bool) {
	names := [...]string{"working", "asking", "voting", "closing", "prepared", "settling", "settled"}
	for _, id := range slices.DeleteFunc(c.Nodes(), func(id coterie.NodeID) bool { return !c.Up(id) }) {
		core := c.core(id)
		for _, r := range core.runs {
			seen["coordinator "+names[r.phase]] = true
		}
		for _, p := range core.parts {
			seen["participant "+names[p.phase]] = true
		}
		for _, in := range core.instances {
			switch {
			case in.proposers != nil:
				seen["acceptor leading"] = true
			case in.logged:
				seen["acceptor accepted"] = true
			default:
				seen["acceptor collecting"] = true
			}
		}
		if len(core.announcements) > 0 {
			seen[map[bool]string{true: "acceptor", false: "coordinator"}[core.rank >= 0]+" announcing"] = true
		}
	}
}

// requireEnd demands that no survivor waits, and that the other participants still commit. Only the decisions for a dead
// participant may stay. They go when a node without data takes its name.
func (c *cluster) requireEnd(dead coterie.NodeID, note string) {
	c.run(beyondTimeout)
	for _, id := range slices.DeleteFunc(c.Nodes(), func(id coterie.NodeID) bool { return id == dead }) {
		s := c.core(id).Status()
		if slices.Contains(c.members, dead) {
			require.LessOrEqual(c.t, s.Accepting, s.Unacknowledged[dead], "%s: %s", note, id)
			delete(s.Unacknowledged, dead)
			require.Empty(c.t, s.Unacknowledged, "%s: %s", note, id)
			s.Accepting, s.Unacknowledged = 0, nil
		}
		require.Zero(c.t, s, "%s: %s", note, id)
		require.Empty(c.t, c.held[id], "%s: %s", note, id)
	}
	require.Zero(c.t, c.abandoned, note)

	c.members = slices.DeleteFunc(slices.Clone(c.members), func(id coterie.NodeID) bool { return id == dead })
	c.votes, c.delay = nil, nil
	require.NoError(c.t, c.SetLinks(sim.Link{}))
	before := maps.Clone(c.outcomes)
	c.begin("spare")
	c.run(time.Minute)
	require.True(c.t, c.outcomes["spare/1/1"] && len(c.outcomes) == len(before)+1, note)

	if dead[0] == 'p' {
		clear(c.held[dead])
		require.True(c.t, c.Wipe(dead))
		c.requireClean()
		for _, id := range c.Nodes() {
			require.NoError(c.t, c.core(id).unfinished.Check(parties, 1), "%s: %s", note, id)
			require.NoError(c.t, c.core(id).undecided.Check(parties, 1), "%s: %s", note, id)
		}
	}
}

func TestNoStateWaitsForADeadNode(t *testing.T) {
	for _, victim := range parties {
		seen := map[string]bool{}
		for scene, setUp := range []func(*cluster){
			func(*cluster) {},
			func(c *cluster) { c.votes = map[coterie.NodeID]txn.Vote{"p1": txn.No} },
			func(c *cluster) { c.votes = map[coterie.NodeID]txn.Vote{"p1": txn.ReadOnly} },
			func(c *cluster) { c.delay = map[coterie.NodeID]time.Duration{"p1": 1100 * time.Millisecond} }, // a ballot aborts
		} {
			for steps := 0; ; steps++ {
				c := newBoundedCluster(t, sim.Config{Seed: 1}, 2, 1, 2, "web", "spare")
				setUp(c)
				c.pause = time.Millisecond
				c.begin("web")
				more := true
				for i := 0; i < steps && more; i++ {
					var err error
					more, err = c.Step()
					require.NoError(t, err)
				}
				if !more {
					break
				}
				if c.noteStates(seen); steps%testsize.Stride(3) == 0 {
					c.World.Crash(victim)
					c.requireEnd(victim, fmt.Sprintf("scene %d, %s dies after %d steps", scene, victim, steps))
				}
			}
		}
		require.Equal(t, []string{
			"acceptor accepted", "acceptor announcing", "acceptor collecting", "acceptor leading",
			"coordinator announcing", "coordinator asking", "coordinator closing", "coordinator voting", "coordinator working",
			"participant prepared", "participant settled", "participant settling", "participant voting", "participant working",
		}, slices.Sorted(maps.Keys(seen)))
	}
}

// The links are bad, another node restarts, and the load is above Config.MaxOpen.
func TestNoStateWaitsForADeadNodeUnderLoad(t *testing.T) {
	simtest.Seeds(t, testsize.N(25, 3000), func(t *testing.T, seed uint64) {
		c := newBoundedCluster(t, sim.Config{Seed: seed, Link: sim.Link{Loss: 0.2, Duplicate: 0.1, Reorder: 0.2}}, 2, 1, 3, "web", "spare")
		rng, victim := c.Rand(), parties[seed%uint64(len(parties))]
		within := func() time.Duration { return time.Duration(rng.Int64N(int64(5 * time.Second))) }
		for range 40 {
			at := parties[rng.IntN(4)]
			c.After(within(), func() { c.begin(at) })
		}
		if other := parties[rng.IntN(len(parties))]; other != victim {
			c.After(within(), func() { c.World.Crash(other); c.After(within(), func() { c.Restart(other) }) })
		}
		c.After(within(), func() { c.World.Crash(victim) })
		c.requireEnd(victim, "")
	})
}

// The participant dies while no transaction is open, and its clients go on at a steady rate. They wait or give up.
func TestDeadParticipantLeavesThePlacesOfItsPartners(t *testing.T) {
	for _, timeout := range []time.Duration{time.Minute, 500 * time.Millisecond} {
		c := newBoundedCluster(t, sim.Config{Seed: 1}, 2, 1, 4, "web")
		c.World.Crash("p1")
		for range 50 {
			c.do("web", func(now time.Time, core *Core) {
				id, _ := core.Begin(now, []coterie.NodeID{"p0", "p1"})
				c.After(timeout, func() { c.do("web", func(now time.Time, core *Core) { core.Abort(now, id, "") }) })
			})
			c.run(70 * time.Millisecond)
		}
		require.NoError(t, c.core("web").unfinished.Check([]coterie.NodeID{"p0"}, 1))
		require.Equal(t, map[coterie.NodeID]int{"p1": 4}, c.core("web").Status().Unacknowledged)
		c.requireClean()
		require.NoError(t, c.core("web").unfinished.Check(c.members, 1))
	}
}

// The acceptors forget the commit, and would answer the late Close with an abort.
func TestCoordinatorThatReturnsLateReportsNoAbort(t *testing.T) {
	for name, away := range map[string]func(*cluster){
		"cut off": func(c *cluster) { c.Partition([]coterie.NodeID{"web"}) },
		"paused":  func(c *cluster) { c.Partition([]coterie.NodeID{"web"}); c.Pause("web") },
	} {
		for absence, abandoned := range map[time.Duration]int{leastTimeout - time.Minute: 0, beyondTimeout: 1} {
			c := newBoundedCluster(t, sim.Config{Seed: 1}, 2, 1, 0, "web")
			c.begin("web")
			require.NoError(t, c.RunUntil(func() bool { return c.held["p0"]["web/1/1"] == prepared && c.held["p1"]["web/1/1"] == prepared }, time.Second))
			away(c)
			c.run(absence)
			require.Equal(t, 1-abandoned, c.core("a0").Status().Accepting, name)
			c.requireClean()
			require.Equal(t, map[txn.ID]bool{"web/1/1": true}, c.outcomes, name)
			require.Equal(t, abandoned, c.abandoned, name)
		}
	}
}

// A stored vote can have a route without a timeout.
func TestAcceptorsKeepTheDecisionOfARouteWithoutATimeout(t *testing.T) {
	c := newBoundedCluster(t, sim.Config{Seed: 1}, 1, 1, 1, "web", "spare")
	c.held["p0"]["web/1/1"] = working
	c.do("web", func(now time.Time, core *Core) {
		r, _ := core.newRun(now, c.members)
		r.route = route{acceptors: 3}
		core.enter(r, voting)
	})
	require.NoError(t, c.RunUntil(func() bool { return c.held["p0"]["web/1/1"] == prepared }, time.Second))
	c.Partition([]coterie.NodeID{"web"})
	c.run(beyondTimeout)
	c.begin("spare")
	c.run(time.Minute)
	require.True(t, c.outcomes["spare/1/1"], "the kept decision takes no place of Config.MaxOpen")
	require.Equal(t, map[coterie.NodeID]int{"web": 1}, c.core("a0").Status().Unacknowledged)
	c.requireClean()
	require.Equal(t, map[txn.ID]bool{"web/1/1": true, "spare/1/1": true}, c.outcomes)
}

// Each of two acceptors is full with a transaction that the other has never seen, and the third acceptor is dead.
func TestFullAcceptorsAnswerEachOther(t *testing.T) {
	c := newBoundedCluster(t, sim.Config{Seed: 1}, 1, 1, 1)
	c.World.Crash("a2")
	for i, a := range c.acceptors[:2] {
		c.do(a, func(now time.Time, core *Core) {
			m := message{kind: kindVote, id: txn.ID(fmt.Sprint("p0/0/", i)), members: c.members, route: route{leader: i}, number: 1}
			require.NoError(t, core.Step(now, "p0", m.append(core.header(0))))
		})
	}
	c.run(time.Minute)
	require.Zero(t, c.core("a0").Status())
	require.Zero(t, c.core("a1").Status())
}

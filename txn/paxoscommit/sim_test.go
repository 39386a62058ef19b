package paxoscommit

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/txntest"
)

// cluster has participants p0, p1, ... and acceptors a0, a1, ... in the simulator.
type cluster struct {
	*sim.World
	txntest.Points
	t                  *testing.T
	members, acceptors []coterie.NodeID
	votes              map[coterie.NodeID]txn.Vote         // default Yes
	held               map[coterie.NodeID]map[txn.ID]phase // by the resources: working or prepared
	outcomes           map[txn.ID]bool
	delay              map[coterie.NodeID]time.Duration // of the resources
	pause              time.Duration                    // of the work, and of each Commit and Abort
	abandoned          int
}

func newCluster(t *testing.T, cfg sim.Config, n, f int) *cluster {
	t.Helper()
	return newBoundedCluster(t, cfg, n, f, 0)
}

// newBoundedCluster sets Config.MaxOpen, and adds nodes that only coordinate.
func newBoundedCluster(t *testing.T, cfg sim.Config, n, f, maxOpen int, coordinators ...coterie.NodeID) *cluster {
	t.Helper()
	w, err := sim.New(cfg)
	require.NoError(t, err)
	c := &cluster{World: w, t: t, held: map[coterie.NodeID]map[txn.ID]phase{}, outcomes: map[txn.ID]bool{}}
	for i := range n {
		c.members = append(c.members, coterie.NodeID(fmt.Sprint("p", i)))
	}
	for i := range 2*f + 1 {
		c.acceptors = append(c.acceptors, coterie.NodeID(fmt.Sprint("a", i)))
	}
	for _, id := range slices.Concat(c.members, c.acceptors, coordinators) {
		c.held[id] = map[txn.ID]phase{}
		require.NoError(t, w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			core, err := NewCore(Config{ID: id, Acceptors: c.acceptors, PrepareTimeout: time.Second, WorkTimeout: 2 * time.Second, MaxOpen: maxOpen})
			require.NoError(t, err)
			maps.DeleteFunc(c.held[id], func(_ txn.ID, p phase) bool { return p == working })
			found := slices.Sorted(maps.Keys(c.held[id]))
			w.After(0, func() { c.do(id, func(now time.Time, core *Core) { core.Recover(now, found) }) })
			return c.Wrap(id, core), sim.EventFunc(func(_ time.Time, event any) { c.handle(id, event) })
		}}))
	}
	c.run(time.Second)
	c.Passed = 0
	return c
}

func (c *cluster) run(d time.Duration) { require.NoError(c.t, c.Run(d)) }

func (c *cluster) do(id coterie.NodeID, f func(time.Time, *Core)) {
	c.Do(id, func(now time.Time, core coterie.Core) { f(now, core.(*Core)) })
}

func (c *cluster) later(id coterie.NodeID, f func(time.Time, *Core)) {
	if c.pause == 0 {
		c.do(id, f)
	} else {
		c.After(c.pause, func() { c.do(id, f) })
	}
}

func (c *cluster) begin(at coterie.NodeID) {
	c.do(at, func(now time.Time, core *Core) { core.Begin(now, c.members) })
}

func (c *cluster) agree(id txn.ID, commit bool) {
	if before, ok := c.outcomes[id]; ok && before != commit {
		c.t.Errorf("%s is committed and aborted; crash point %d", id, c.At)
	}
	c.outcomes[id] = commit
}

func (c *cluster) handle(node coterie.NodeID, event any) {
	c.Event(event)
	held := c.held[node]
	switch e := event.(type) {
	case Begun:
		for _, member := range c.members {
			c.do(member, func(now time.Time, core *Core) {
				if core.Enlist(now, e.ID) == nil {
					c.held[member][e.ID] = working
				}
			})
		}
		c.later(node, func(now time.Time, core *Core) { core.Prepare(now, e.ID) })
	case PrepareAsked:
		vote, special := c.votes[node]
		if _, ok := held[e.ID]; ok && !special {
			vote, held[e.ID] = txn.Yes, prepared
		} else if vote == txn.ReadOnly {
			delete(held, e.ID)
		} else {
			c.agree(e.ID, false)
		}
		proposed := clock.Timestamp{Time: uint64(100 - slices.Index(c.members, node))}
		c.After(c.delay[node], func() { c.do(node, func(now time.Time, core *Core) { core.Voted(now, e.ID, vote, proposed, "") }) })
	case SettleAsked:
		if state, ok := held[e.ID]; ok {
			c.agree(e.ID, e.Commit)
			assert.True(c.t, !e.Commit || state == prepared && e.Time.Time == 100)
			delete(held, e.ID)
		}
		c.later(node, func(now time.Time, core *Core) { core.Settled(now, e.ID) })
	case Decided:
		c.agree(e.ID, e.Committed)
	case Abandoned:
		c.abandoned++
	}
}

// requireClean heals all faults, and demands that no state is left.
func (c *cluster) requireClean() {
	c.HealAll()
	c.run(5 * time.Minute)
	for _, id := range c.Nodes() {
		require.Empty(c.t, c.held[id], "%s, point %d", id, c.At)
		require.Zero(c.t, c.Core(id).(*Core).Status(), "%s, point %d", id, c.At)
	}
}

// With F = 0 the counts are 3N-1 and N+1, as in two-phase commit.
func TestMessagesAndForcedWrites(t *testing.T) {
	for f := range 3 {
		for n := 1; n <= 5; n++ {
			c := newCluster(t, sim.Config{Seed: 1, Disk: sim.Disk{Sync: sim.Fixed(time.Millisecond)}}, n, f)
			for _, member := range c.members {
				c.held[member]["p0/1/1"] = working
			}
			before := c.Stats()
			c.do("p0", func(now time.Time, core *Core) { core.Commit(now, c.members) })
			c.run(linger)
			require.True(t, c.outcomes["p0/1/1"])
			require.EqualValues(t, (n+1)*(f+3)-4, c.Stats().Sent-before.Sent)
			require.EqualValues(t, n+f+1, c.Stats().Syncs-before.Syncs)
			c.requireClean()
		}
	}
}

func eachPoint(t *testing.T, crash func(*cluster, coterie.NodeID)) {
	t.Helper()
	tried := 0
	for _, setUp := range []func(*cluster){
		func(*cluster) {},
		func(c *cluster) { c.votes = map[coterie.NodeID]txn.Vote{"p1": txn.No} },
		func(c *cluster) { c.votes = map[coterie.NodeID]txn.Vote{"p1": txn.ReadOnly} },
		func(c *cluster) { c.delay = map[coterie.NodeID]time.Duration{"p1": time.Second} }, // the vote races a ballot
	} {
		for point, more := 1, true; more; point++ {
			c := newCluster(t, sim.Config{Seed: 1}, 3, 1)
			setUp(c)
			c.At, c.Points.Crash = point, func(id coterie.NodeID) {
				c.World.Crash(id)
				c.After(time.Millisecond, func() { c.Restart(id); crash(c, id) })
			}
			c.begin("p0")
			c.run(10 * time.Second)
			for _, id := range c.members {
				require.False(t, c.Up(id) && len(c.held[id]) > 0, "%s is undecided, point %d", id, point)
			}
			more = c.Passed >= point
			c.requireClean()
			tried++
		}
	}
	t.Logf("%d points tried", tried)
	require.Greater(t, tried, 300)
}

func TestCrashAtEveryPoint(t *testing.T) { eachPoint(t, func(*cluster, coterie.NodeID) {}) }

func TestOthersDecideWithTheCoordinatorAndFAcceptorsDead(t *testing.T) {
	eachPoint(t, func(c *cluster, victim coterie.NodeID) {
		if !slices.Contains(c.acceptors, victim) {
			victim = "a0"
		}
		c.World.Crash(victim)
		c.World.Crash("p0")
	})
}

func TestVoteAfterTheInstanceWasClosedAborts(t *testing.T) {
	c := newCluster(t, sim.Config{Seed: 1}, 2, 1)
	c.delay = map[coterie.NodeID]time.Duration{"p1": 3 * time.Second}
	for _, a := range c.acceptors {
		c.Cut(a, "p1")
	}
	c.begin("p0")
	c.run(time.Second / 2)
	c.Cut("p0", "p1") // the coordinator repeats the abort too
	c.run(5 * time.Second)
	require.Len(t, c.Core("p1").(*Core).Status().InDoubt, 1)
	c.requireClean()
	require.Equal(t, map[txn.ID]bool{"p0/1/1": false}, c.outcomes)
}

func swarm(t *testing.T, seed uint64, trace *sim.Trace) {
	c := newCluster(t, sim.Config{Seed: seed, Trace: trace, Link: sim.Link{Loss: 0.1, Duplicate: 0.1, Reorder: 0.2}}, 3, int(seed%3))
	for i := range 30 {
		c.After(time.Duration(i)*300*time.Millisecond, func() { c.begin(c.Nodes()[i%4]) })
	}
	require.NoError(t, c.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: c.Nodes(), Length: 10 * time.Second})))
	require.NoError(t, c.SetLinks(sim.Link{}))
	c.requireClean()
	clear(c.outcomes)
	c.begin("p0")
	c.requireClean()
	require.Equal(t, []bool{true}, slices.Collect(maps.Values(c.outcomes)))
}

func TestAgreementUnderAllFaults(t *testing.T) {
	simtest.Seeds(t, testsize.N(25, 1500), func(t *testing.T, seed uint64) { swarm(t, seed, nil) })
	simtest.RequireDeterministic(t, func(trace *sim.Trace) { swarm(t, 1, trace) })
}

// Package reigntest holds the tests that all elections share: a simulated group, its faults, and the checks of epochs,
// messages and Nodes.
package reigntest

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/consensus/election/internal/reign"
	"github.com/coterie-go/coterie/transport/sim"
)

// Core is a Core of an election, whose type embeds reign.Core.
type Core = reign.Elector

// IDs returns n00, n01 and so on.
func IDs(n int) (all []coterie.NodeID) {
	for i := range n {
		all = append(all, coterie.NodeID(fmt.Sprintf("n%02d", i)))
	}
	return all
}

// Cluster is a simulated group, which checks what epochs promise at every event.
type Cluster struct {
	*sim.World
	IDs []coterie.NodeID

	t        *testing.T
	owner    map[uint64]coterie.NodeID // the leader of each epoch
	newest   map[coterie.NodeID]uint64 // the newest epoch that each node was told of
	reigned  map[coterie.NodeID]uint64 // the last epoch in which each node took office
	violated error
}

// New makes a group of n, of the cores that newCore makes.
func New[C Core](t *testing.T, n int, cfg sim.Config, newCore func(id coterie.NodeID, peers []coterie.NodeID) (C, error)) *Cluster {
	t.Helper()
	w, err := sim.New(cfg)
	require.NoError(t, err)
	c := &Cluster{
		World: w, IDs: IDs(n), t: t,
		owner: map[uint64]coterie.NodeID{}, newest: map[coterie.NodeID]uint64{}, reigned: map[coterie.NodeID]uint64{},
	}
	for _, id := range c.IDs {
		require.NoError(t, w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			core, err := newCore(id, c.IDs)
			require.NoError(t, err)
			return core, sim.EventFunc(func(_ time.Time, event any) { c.judge(id, event.(election.Elected)) })
		}}))
	}
	w.Invariant("epochs", func(*sim.World) error { return c.violated })
	return c
}

// judge checks the events of a node: epochs never go back, each has one leader, and no leader takes office twice by one
// epoch.
func (c *Cluster) judge(id coterie.NodeID, e election.Elected) {
	if e.Epoch < c.newest[id] {
		c.violated = fmt.Errorf("%s goes back from %d to %v", id, c.newest[id], e)
	}
	c.newest[id] = e.Epoch
	if e.Leader == "" {
		return
	}
	if c.owner[e.Epoch] != "" && c.owner[e.Epoch] != e.Leader {
		c.violated = fmt.Errorf("%d is of %s and of %s", e.Epoch, c.owner[e.Epoch], e.Leader)
	}
	c.owner[e.Epoch] = e.Leader
	if e.Leader == id {
		if e.Epoch <= c.reigned[id] {
			c.violated = fmt.Errorf("%s takes office by %d after %d", id, e.Epoch, c.reigned[id])
		}
		c.reigned[id] = e.Epoch
	}
}

// Leader returns the leader that a node follows.
func (c *Cluster) Leader(id coterie.NodeID) coterie.NodeID {
	leader, _ := c.Core(id).(reign.Elector).Leader()
	return leader
}

// Agreed reports whether all live nodes of the group follow the greatest live node of the group. Without arguments the
// group is the whole cluster.
func (c *Cluster) Agreed(group ...coterie.NodeID) bool {
	if len(group) == 0 {
		group = c.IDs
	}
	var greatest coterie.NodeID
	for _, id := range group {
		if c.Up(id) {
			greatest = id
		}
	}
	for _, id := range group {
		if c.Up(id) && c.Leader(id) != greatest {
			return false
		}
	}
	return true
}

// Settle runs until all agree.
func (c *Cluster) Settle(what string, limit time.Duration) {
	c.t.Helper()
	require.NoError(c.t, c.RunUntil(func() bool { return c.Agreed() }, limit), "seed %d: %s", c.Seed(), what)
}

// Disturb plays the random faults of the seed, then a crash, a restart and a partition. After each of them the greatest
// live id must lead within bound. During the partition each side must have its leader within split.
func (c *Cluster) Disturb(bound, split time.Duration) {
	t, seed, n := c.t, c.Seed(), len(c.IDs)
	t.Helper()
	require.NoError(t, c.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: c.IDs, Length: 20 * time.Second})))
	c.Settle("after the faults", bound)
	require.NoError(t, c.Run(5*time.Second)) // messages that a slow link delays count as a fault until they arrive
	c.Crash(c.IDs[n-1])
	c.Settle("after a crash", bound)
	c.Restart(c.IDs[n-1])
	c.Settle("after a restart", bound)
	cut := 1 + int(seed)%(n-1)
	c.Partition(c.IDs[:cut], c.IDs[cut:])
	both := func() bool { return c.Agreed(c.IDs[:cut]...) && c.Agreed(c.IDs[cut:]...) }
	require.NoError(t, c.RunUntil(both, split), "seed %d: on both sides", seed)
	require.NotEqual(t, c.Leader(c.IDs[0]), c.Leader(c.IDs[n-1]), "without a quorum two sides have two leaders")
	c.Heal()
	c.Settle("after healing", bound)
	require.NoError(t, c.Run(5*time.Second))
	require.True(t, c.Agreed(), "it stays so")
}

// RequireEpochsSurviveCrashes crashes and restarts nodes. No node may take office twice with the same epoch.
func RequireEpochsSurviveCrashes[C Core](t *testing.T, newCore func(id coterie.NodeID, peers []coterie.NodeID) (C, error)) {
	t.Helper()
	for seed := uint64(1); seed <= 10; seed++ {
		c := New(t, 3, sim.Config{Seed: seed}, newCore)
		crashes := sim.Limits{Nodes: c.IDs, Kinds: []sim.FaultKind{sim.FaultCrash}, Length: 20 * time.Second}
		require.NoError(t, c.Play(sim.DrawSchedule(seed, crashes)))
	}
}

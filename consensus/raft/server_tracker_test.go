package raft

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// TestHandoverSkipsASilentVoter is databendlabs/openraft#2088. Proposals go on while the leader waits for a silent target.
func TestHandoverSkipsASilentVoter(t *testing.T) {
	g := newGroup(t, 3, nil)
	a := g.elect("a")
	g.cut["b"] = true
	g.advance(30 * testTimeout)
	a.Transfer(g.now, 1, "b")
	a.propose(2, "x")
	require.ErrorIs(t, a.await(1), ErrTransferFailed)
	require.Equal(t, []string{"x"}, a.applied)
	g.advance(testTimeout)
	a.Transfer(g.now, 3, "")
	require.NoError(t, a.await(3))
	require.Equal(t, Leader, g.nodes["c"].state.role)
}

// TestLoadingNodeDoesNotLead: the preferred node has the whole log, but has not loaded its snapshot.
func TestLoadingNodeDoesNotLead(t *testing.T) {
	g := newGroup(t, 3, nil)
	a, c := g.elect("a"), g.nodes["c"]
	a.Reconfigure(g.now, 1, Change{Set: []Member{{ID: "c", Priority: 1}}})
	g.commit("x")
	require.Equal(t, Leader, c.state.role)
	c.snapshot()
	c.lazy = true
	c.crash()
	g.advance(20 * testTimeout)
	require.Zero(t, c.state.metrics.Elections)
	c.lazy = false
	c.Applied(g.now, c.index)
	g.advance(testTimeout)
	require.Equal(t, Leader, c.state.role)
}

func TestLearnerIsPromotedWhenItHasApplied(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.commit("x")
	a := g.nodes["a"]
	cfg := a.cfg
	cfg.ID, cfg.Join = "b", true
	g.add(cfg)
	b := g.nodes["b"]
	b.lazy = true
	a.Reconfigure(g.now, 1, Change{Set: []Member{{ID: "b", Role: Learner}}})
	g.commit("y")
	a.Promote(g.now, 2, "b")
	require.ErrorIs(t, a.await(2), ErrNotCaughtUp)
	b.lazy = false
	b.Applied(g.now, b.index)
	a.Promote(g.now, 3, "b")
	require.NoError(t, a.await(3))
}

func TestNewWitnessDoesNotCountForAChange(t *testing.T) {
	g := newGroup(t, 3, nil)
	a := g.elect("a")
	g.cut["c"] = true
	g.advance(2 * testTimeout)
	a.Reconfigure(g.now, 1, Change{Set: []Member{{ID: "w", Role: Witness}}})
	require.ErrorIs(t, a.await(1), coterie.ErrNoQuorum)
	g.commit("x")
}

// TestOldRemovalTakesNoAddressAway: c replays the removal of b, which is its leader by now.
func TestOldRemovalTakesNoAddressAway(t *testing.T) {
	g := newGroup(t, 3, func(c *Config) { c.MaxMessageBytes, c.MaxInflightMessages = 1, 1 })
	a, c := g.elect("a"), g.nodes["c"]
	for i, change := range []Change{{Remove: []coterie.NodeID{"b"}}, {Set: []Member{{ID: "b"}}}} {
		a.Reconfigure(g.now, uint64(i+1), change)
		require.NoError(t, a.await(uint64(i+1)))
		g.commit("x")
	}
	a.Transfer(g.now, 3, "b")
	require.NoError(t, a.await(3))
	c.wipe()
	c.events = nil
	c.crash()
	g.advance(10 * testTimeout)
	require.Len(t, c.applied, 2)
	require.Empty(t, find[Departed](c))
}

// TestRepeatedMoveChangesNothingElse is etcd-io/etcd#21694.
func TestRepeatedMoveChangesNothingElse(t *testing.T) {
	g := newGroup(t, 5, nil)
	a, call := g.elect("a"), uint64(0)
	set := func(m ...Member) error {
		call++
		a.Reconfigure(g.now, call, Change{Set: m})
		return a.await(call)
	}
	members := []Member{{ID: "c", Address: "old:1", Priority: -1}, {ID: "d", Address: "old:1", Role: Learner}}
	require.NoError(t, set(members...))
	for _, want := range members {
		want.Address = "new:1"
		for range 2 {
			require.NoError(t, set(Member{ID: want.ID, Address: want.Address}))
			a.snapshot()
			call++
			a.Move(g.now, call, want.ID, want.Address)
			require.NoError(t, a.await(call))
			got, _ := a.state.conf.Find(want.ID)
			require.Equal(t, want, got)
		}
	}
	a.Move(g.now, 100, "x", "new:1")
	require.ErrorIs(t, a.await(100), ErrInvalidChange)

	a.Reconfigure(g.now, 101, Change{Remove: []coterie.NodeID{"e"}})
	require.NoError(t, a.await(101))
	require.NoError(t, set(Member{ID: "e", Address: "e:1", Role: Learner}))
	require.NoError(t, set(Member{ID: "e", Address: "e:1"}))
	require.Contains(t, a.state.conf.Voters(), coterie.NodeID("e"), "a learner that has never moved becomes a voter")

	a.snapshot()
	a.crash()
	g.elect("a")
	require.ErrorContains(t, set(Member{ID: "d", Address: "new:1"}), "call Promote", "the snapshot hides the move")
}

func TestBareMemberResetsThePriorityUnlessItRepeatsAMove(t *testing.T) {
	g := newGroup(t, 3, nil)
	a, call := g.elect("a"), uint64(0)
	set := func(address string, priority int) int {
		call++
		a.Reconfigure(g.now, call, Change{Set: []Member{{ID: "c", Address: address, Priority: priority}}})
		require.NoError(t, a.await(call))
		got, _ := a.state.conf.Find("c")
		return got.Priority
	}
	require.Equal(t, []int{-1, 0}, []int{set("old:1", -1), set("old:1", 0)})
	require.Equal(t, []int{-1, -1, -1, 0}, []int{set("old:1", -1), set("new:1", 0), set("new:1", 0), set("", 0)})
	require.Equal(t, []int{-2, 0}, []int{set("new:1", -2), set("new:1", 0)}, "the priority is newer than the move")

	set("new:1", -1)
	a.snapshot()
	a.crash()
	g.elect("a")
	require.Zero(t, set("new:1", 0))
}

// TestDamagedSnapshotIsReplacedAtItsIndex: nothing has been written since the snapshot. The new one has the same name, which must
// not be released.
func TestDamagedSnapshotIsReplacedAtItsIndex(t *testing.T) {
	g := newGroup(t, 3, nil)
	a := g.elect("a")
	g.cut["c"] = true
	g.commit("x")
	a.snapshot()
	clear(a.files)
	g.cut["c"] = false
	g.advance(5 * testTimeout)
	require.Equal(t, []string{"x"}, g.nodes["c"].applied)
	require.EqualValues(t, 2, a.state.metrics.Compactions)
	require.Empty(t, find[consensus.Superseded](a))
}

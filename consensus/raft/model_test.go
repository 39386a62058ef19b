package raft

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// These tests play the counterexamples of testdata/model/raft.pml. Each comment begins with the rule's name in the model.

// restartWiped restarts the node on an empty disk.
func (m *member) restartWiped() {
	m.wipe()
	m.crash()
}

// requireNoLeaderWithout lets the connected nodes hold elections. No winner may lack the acknowledged command.
func (g *group) requireNoLeaderWithout(command string) {
	g.t.Helper()
	g.advance(20 * testTimeout)
	for id, node := range g.nodes {
		if node.state.role == Leader {
			require.Contains(g.t, node.applied, command, "%s leads", id)
		}
	}
}

// requireEverywhere ends all network faults. Each node must then apply exactly these commands, and vote again.
func (g *group) requireEverywhere(commands ...string) {
	g.t.Helper()
	clear(g.cut)
	g.lose = nil
	g.advance(40 * testTimeout)
	for id, node := range g.nodes {
		require.Equal(g.t, commands, node.applied, "%s", id)
		require.Zero(g.t, node.admission.diskLoss(), "%s", id)
	}
}

// JOINT: a promotes c while b is down. After a single step, a and c would commit x, and the wiped a would then elect b.
func TestModelPromotionThenWipe(t *testing.T) {
	g, a, b := settled(t, 2, nil)
	joiner := a.cfg
	joiner.ID = "c"
	joiner.Join = true
	g.add(joiner)
	a.change(Change{Set: []Member{{ID: "c", Role: Learner}}})
	g.advance(testTimeout)

	g.cut["b"] = true
	a.Promote(g.now, 1, "c")
	a.ready()
	g.deliver()
	require.Contains(t, a.state.conf.Voters(), joiner.ID)
	a.write("x")
	acknowledged := slices.Clone(a.applied)

	a.restartWiped()
	g.cut = map[coterie.NodeID]bool{"c": true}
	g.advance(20 * testTimeout)
	require.Equal(t, Leader, b.state.role)
	require.Equal(t, acknowledged, b.applied)
	g.requireEverywhere(acknowledged...)
}

// ABSTAIN: a and b commit x, and b is wiped. With the vote of b, c would lead without x.
func TestModelVoteOfAWipedNode(t *testing.T) {
	g, a, b := settled(t, 3, nil)
	g.cut["c"] = true
	a.write("x")
	require.Equal(t, []string{"x"}, a.applied)

	b.restartWiped()
	g.lose = carriesEntries
	g.advance(testTimeout / 2)
	require.NotZero(t, b.admission.diskLoss(), "b has saved its loss, so the gate of c passes its messages")

	g.lose = nil
	g.cut = map[coterie.NodeID]bool{"a": true}
	g.requireNoLeaderWithout("x")
	g.requireEverywhere("x")
}

// UNCOUNTED and CONFIRM: b elects c, commits x with it, and is wiped. It then follows the deposed leader a, which must commit nothing.
func TestModelDeposedLeaderMeetsAWipedNode(t *testing.T) {
	g, a, b := settled(t, 3, func(cfg *Config) {
		if cfg.ID == "a" {
			cfg.ElectionTimeout *= 5 // a still leads after the election of c
		}
	})
	g.cut["a"] = true
	c := g.elect("c")
	c.write("x")
	require.Equal(t, []string{"x"}, c.applied)

	b.restartWiped()
	g.cut = map[coterie.NodeID]bool{"c": true}
	a.write("y")
	g.advance(testTimeout)
	require.Equal(t, Leader, a.state.role)
	require.Equal(t, a.state.log.last(), b.state.log.last())
	require.Empty(t, a.applied, "y has taken the place of x")
	g.requireEverywhere("x")
}

// CATCH_UP: b is wiped, and gets only a part of the log before a is wiped too. The cluster must stop, rather than go on without x.
func TestModelWipeDuringCatchUp(t *testing.T) {
	g, a, b := settled(t, 2, func(cfg *Config) { cfg.MaxMessageBytes = 1 })
	a.write("first", "x")
	require.Equal(t, []string{"first", "x"}, a.applied)
	indexOfX := a.state.log.last()

	b.restartWiped()
	g.lose = func(x mail) bool {
		m := x.decode()
		return m.count > 0 && m.prevIndex+uint64(m.count) >= indexOfX
	}
	g.advance(testTimeout)
	require.Equal(t, []string{"first"}, b.applied)

	a.restartWiped()
	g.lose = nil
	g.requireNoLeaderWithout("x")
}

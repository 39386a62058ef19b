package raft

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// TestWipedMajorityFoundsNoSecondCluster: b and c lose their disks. They wait for the cluster of a, also while a is silent, until a
// is wiped too.
func TestWipedMajorityFoundsNoSecondCluster(t *testing.T) {
	g := newGroup(t, 3, nil)
	a, b, c := g.elect("a"), g.nodes["b"], g.nodes["c"]
	g.commit("x")
	b.wipe()
	c.wipe()
	for _, m := range []*member{a, b, c} {
		m.crash()
	}
	g.advance(3 * testTimeout)
	g.cut["a"] = true
	g.advance(30 * testTimeout)
	require.Zero(t, b.metrics.Campaigns+c.metrics.Campaigns)
	require.Equal(t, []ClusterExists{{ID: "a"}}, find[ClusterExists](b))
	g.cut["a"] = false
	a.wipe()
	a.crash()
	g.commit("y")
}

// TestFoundersWaitForAForeignVoter: the cluster of a does not list b and c. It holds them back only while a answers, and leaves
// nothing behind.
func TestFoundersWaitForAForeignVoter(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.commit("trial")
	for _, id := range []coterie.NodeID{"b", "c"} {
		cfg := g.nodes["a"].cfg
		cfg.ID, cfg.Voters = id, map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
		g.add(cfg)
	}
	b, c := g.nodes["b"], g.nodes["c"]
	g.advance(30 * testTimeout)
	for _, m := range []*member{b, c} {
		require.Zero(t, m.term)
		require.False(t, m.outside())
	}
	g.cut["a"] = true
	g.advance(6 * testTimeout)
	g.commit("x")
	require.Equal(t, []string{"x"}, b.applied)
}

func TestSilentVoterDelaysNoFounder(t *testing.T) {
	g := newGroup(t, 3, nil)
	g.cut["a"] = true
	g.advance(2 * testTimeout)
	require.NotEmpty(t, g.nodes["b"].leader)
}

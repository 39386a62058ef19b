package raft

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// TestClosedConnectionStartsAnElection: the followers hear that the leader's connections have closed. Without lease reads they
// have a new leader soon. With them they wait until the lease has ended, and not longer.
func TestClosedConnectionStartsAnElection(t *testing.T) {
	for _, lease := range []bool{false, true} {
		for seed := range 20 {
			g := newGroup(t, 3, func(c *Config) { c.LeaseReads = lease })
			a := g.elect("a")
			a.propose(1, "x")
			for range seed {
				g.heartbeat("a")
			}
			heard := g.nodes["b"].server.timer.heard
			g.cut["a"] = true
			for _, id := range []coterie.NodeID{"b", "c"} {
				g.nodes[id].Disconnected(g.now, "a")
				g.nodes[id].ready()
			}
			began := g.now
			for g.nodes["b"].state.role != Leader && g.nodes["c"].state.role != Leader {
				g.advance(testTimeout / 100)
			}
			took := g.now.Sub(began)
			if !lease {
				require.LessOrEqual(t, took, testTimeout/2)
				continue
			}
			require.GreaterOrEqual(t, g.nodes["b"].state.now, heard+testTimeout, "the lease is a promise")
			require.LessOrEqual(t, took, 3*testTimeout/2)
		}
	}
}

// TestFalseAlarmChangesNothing: a connection closes although the leader lives, as networks do that. The follower asks for
// votes and gets none. Then it waits as long as before.
func TestFalseAlarmChangesNothing(t *testing.T) {
	g := newGroup(t, 3, nil)
	a, b := g.elect("a"), g.nodes["b"]
	term := a.state.term
	g.lose = func(m mail) bool { return m.from == "a" && m.to == "b" }
	b.Disconnected(g.now, "a")
	b.ready()
	g.advance(testTimeout / 2)
	require.NotZero(t, b.state.metrics.PreCampaigns)
	g.lose = nil
	g.heartbeat("a")
	require.GreaterOrEqual(t, b.server.timer.timeout, testTimeout)
	g.advance(10 * testTimeout)
	require.Equal(t, Leader, a.state.role)
	require.Equal(t, term, a.state.term)
	require.EqualValues(t, "a", b.state.leader)

	a.Disconnected(g.now, "c")
	require.EqualValues(t, "b", a.server.lead.peers.furthest(), "leadership goes to a node that is there")
	a.Disconnected(g.now, "b")
	require.Empty(t, a.server.lead.peers.furthest())
	g.advance(testTimeout / 2)
	require.NotEmpty(t, a.server.lead.peers.furthest(), "both answer again")
}

// TestNodeAloneLeadsAtOnce: nobody else could vote.
func TestNodeAloneLeadsAtOnce(t *testing.T) {
	g := newGroup(t, 1, nil)
	a := g.nodes["a"]
	g.deliver()
	require.Equal(t, Leader, a.state.role)
	a.propose(1, "x")
	g.deliver()
	require.Equal(t, []string{"x"}, a.applied)
	require.Equal(t, time.Unix(0, 0), g.now)
	a.crash()
	g.deliver()
	require.Equal(t, []string{"x"}, a.applied)
	require.Equal(t, time.Unix(0, 0), g.now)
}

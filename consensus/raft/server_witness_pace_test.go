package raft

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestWitnessDoesNotOvertakeAVoterThatKeepsUp(t *testing.T) {
	for _, quiet := range []bool{false, true} {
		g := newWitnessed(t)
		a := g.elect("a")
		a.write("x")
		if quiet {
			a.state.cfg.QuiesceAfter = testTimeout
			for a.server.lead.peers.responds(a.server.lead.peers.find("b")) {
				g.advance(testTimeout / 10)
			}
		}
		g.cut["b"] = true
		a.propose(9, "in flight")
		g.deliver()
		require.Equal(t, []string{"x"}, a.applied)

		g.cut = map[coterie.NodeID]bool{"a": true}
		b := g.elect("b")
		g.advance(testTimeout)
		b.write("y")
		require.Equal(t, []string{"x", "y"}, b.applied)
	}
}

func TestSilentVoterDelaysWritesByAtMostOneTimeout(t *testing.T) {
	g := newWitnessed(t)
	a := g.elect("a")
	g.cut["b"] = true
	a.propose(1, "x")
	g.advance(testTimeout)
	require.Equal(t, []string{"x"}, a.applied)
	a.propose(2, "y")
	g.deliver()
	require.Equal(t, []string{"x", "y"}, a.applied)
}

func TestDisconnectedVoterDelaysNoWrite(t *testing.T) {
	g := newWitnessed(t)
	a := g.elect("a")
	g.cut["b"] = true
	a.Disconnected(g.now, "b")
	a.propose(1, "x")
	g.deliver()
	require.Equal(t, []string{"x"}, a.applied)
}

func TestVoterThatCatchesUpDelaysNoWrite(t *testing.T) {
	g := newWitnessed(t)
	a := g.elect("a")
	g.cut["b"] = true
	g.advance(testTimeout)
	a.write("missed")
	clear(g.cut)
	g.lose = func(m mail) bool { return m.to == "b" && m.decode().count > 0 } // b responds to heartbeats
	for i := range 30 {
		g.heartbeat("a")
		a.propose(uint64(100+i), "x")
		g.deliver()
		require.Len(t, a.applied, i+2)
	}
}

func TestProblemNamesAWitnessThatIsAhead(t *testing.T) {
	for name, remedy := range map[string]func(*group) (want []string){
		"start the last leader": func(g *group) []string {
			clear(g.cut)
			return []string{"x", "y"}
		},
		"call UnsafeRecover on b": func(g *group) []string {
			require.NoError(t, g.nodes["b"].recover(1, "b"))
			return []string{"x"}
		},
	} {
		g := newWitnessed(t)
		a := g.elect("a")
		a.write("x")
		g.cut["b"] = true
		g.advance(testTimeout)
		a.write("y")
		g.cut = map[coterie.NodeID]bool{"a": true}
		g.advance(10 * testTimeout)
		for _, id := range []coterie.NodeID{"b", "w"} {
			require.Contains(t, g.nodes[id].Metrics().Problem, "the witness w rejects b")
			require.Contains(t, g.nodes[id].Metrics().Problem, name)
		}
		want := remedy(g)
		g.advance(10 * testTimeout)
		require.Empty(t, g.nodes["b"].Metrics().Problem)
		require.Equal(t, want, g.nodes["b"].applied)
	}
}

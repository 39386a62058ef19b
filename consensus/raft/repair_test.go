package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRepairTakesOneRoundATerm: "one AppendEntries RPC will be required for each term with conflicting entries, rather than
// one RPC per entry" (§5.3), whichever of the two logs has the newer terms.
func TestRepairTakesOneRoundATerm(t *testing.T) {
	run := func(term uint64, n int) (terms []uint64) {
		for range n {
			terms = append(terms, term)
		}
		return terms
	}
	for name, tc := range map[string]struct {
		leader, follower []uint64 // terms after a common entry
		most             uint64
	}{
		"follower's terms are newer":  {run(1, 500), run(2, 500), 2},
		"follower's terms are older":  {run(3, 500), run(2, 500), 2},
		"terms by turns":              {append(run(1, 200), run(4, 200)...), append(run(2, 200), run(3, 200)...), 3},
		"follower has less":           {run(1, 500), nil, 1},
		"follower has more":           {run(3, 10), run(2, 500), 2},
		"many terms at the follower":  {run(1, 60), append(append(run(2, 20), run(3, 20)...), run(4, 20)...), 2},
		"many terms at the leader":    {append(append(run(2, 20), run(3, 20)...), run(4, 20)...), run(1, 60), 2},
		"one term, follower has less": {run(2, 500), run(2, 100), 1},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, 3, nil)
			for _, id := range g.ids {
				terms := tc.leader
				if id == "b" {
					terms = tc.follower
				}
				g.nodes[id].fill(append([]uint64{1}, terms...))
				g.nodes[id].server.becomeFollower(9, "")
			}
			g.cut["b"] = true
			a := g.elect("a")
			g.cut["b"] = false
			g.heartbeat("a")
			g.heartbeat("a")
			require.Equal(t, logTerms(a.Core), logTerms(g.nodes["b"].Core))
			require.LessOrEqual(t, a.state.metrics.Refusals, tc.most)
		})
	}
}

// TestLateRefusalOfAPreVoteIsForgotten: an answer to an earlier question does not take the place of the present one.
func TestLateRefusalOfAPreVoteIsForgotten(t *testing.T) {
	g := newGroup(t, 3, nil)
	a := g.nodes["a"]
	g.cut["a"] = true
	g.now = g.now.Add(5 * testTimeout)
	a.Tick(g.now)
	a.ready()
	require.Equal(t, PreCandidate, a.state.role)
	refused := message{kind: kindVoteReply, term: a.state.term, pre: true, refused: true, modern: true}
	granted := message{kind: kindVoteReply, term: a.state.term + 1, pre: true}
	require.NoError(t, a.Step(g.now, "c", refused.encode(nil)))
	require.NoError(t, a.Step(g.now, "c", granted.encode(nil)))
	require.Equal(t, Candidate, a.state.role)
}

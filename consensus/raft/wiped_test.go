package raft

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// requireOneLeaderPerTerm looks at all terms that a node has led.
func requireOneLeaderPerTerm(g *group) {
	g.t.Helper()
	leaders := map[uint64]coterie.NodeID{}
	for _, id := range g.ids {
		for _, e := range find[consensus.Leader](g.nodes[id]) {
			if e.ID == id {
				require.Contains(g.t, []coterie.NodeID{"", id}, leaders[e.Term], "term %d", e.Term)
				leaders[e.Term] = id
			}
		}
	}
}

// Up to half of the voters lose their disks, the leader among them. With an even number, the election needs their backed votes.
func TestSoundHalfElectsALeader(t *testing.T) {
	for _, n := range []int{2, 3, 4, 5} {
		for _, wiped := range []bool{true, false} {
			t.Run(fmt.Sprintf("voters=%d/wiped=%t", n, wiped), func(t *testing.T) {
				g, a, _ := settled(t, n, nil)
				copies := map[coterie.NodeID][][]byte{}
				for _, id := range g.ids[:n/2] {
					if !wiped {
						copies[id] = slices.Clone(g.nodes[id].journal)
					}
					g.nodes[id].crash()
				}
				g.elect("a")
				a.write("x")
				for _, id := range g.ids[:n/2] {
					g.nodes[id].journal = copies[id]
					g.nodes[id].crash()
				}
				g.advance(20 * testTimeout)
				requireOneLeaderPerTerm(g)
				for id, node := range g.nodes {
					require.Equal(t, []string{"x"}, node.applied, "%s", id)
					require.Zero(t, node.admission.diskLoss(), "%s", id)
				}
			})
		}
	}
}

// The majority needs the pre-vote of a node that returns with an earlier term (canonical/raft#279).
func TestVoterWithAnEarlierTermCompletesTheMajority(t *testing.T) {
	g, _, b := settled(t, 4, nil)
	g.cut["b"] = true
	g.elect("c").write("x")
	b.crash()
	g.cut = map[coterie.NodeID]bool{"c": true}
	g.advance(10 * testTimeout)
	require.Equal(t, []string{"x"}, b.applied)
}

package raft

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// wipedFirstNode returns a cluster that has grown from a. That node is cut off, and leads a second cluster on an empty disk.
func wipedFirstNode(t *testing.T, others ...coterie.NodeID) (*group, *member) {
	g, a, _ := settled(t, 1, nil)
	for _, id := range others {
		g.joiner(id)
		a.change(Change{Set: []Member{{ID: id}}})
	}
	a.write("x")
	g.cut["a"] = true
	a.wipe()
	a.crash()
	g.advance(5 * testTimeout)
	require.Equal(t, Leader, a.state.role)
	return g, a
}

func TestWipedFirstNodeRejectsRequestsWhileItsClusterCalls(t *testing.T) {
	for _, others := range [][]coterie.NodeID{{"b"}, {"b", "c"}} {
		t.Run(fmt.Sprint(others), func(t *testing.T) {
			g, a := wipedFirstNode(t, others...)
			g.cut["a"] = false
			g.advance(20 * testTimeout)
			a.write("y")
			a.Read(g.now, 1)
			a.ready()
			rejected := find[consensus.Rejected](a)
			require.Len(t, rejected, 2)
			require.ErrorContains(t, rejected[0].Err, "Config.Join")
			a.Reconfigure(g.now, 2, Change{Set: []Member{{ID: "d"}}})
			require.ErrorContains(t, a.await(2), "Config.Join")
			require.Len(t, find[part.ConflictFound](a), 1)

			g.cut["a"] = true // as if a wrong address were corrected
			g.advance(6 * testTimeout)
			a.write("z")
			require.Equal(t, []string{"z"}, a.applied)
			require.Empty(t, a.Metrics().Problem)
		})
	}
}

func TestLoneVoterWithDataOnlyReportsTheConflict(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		g, a := wipedFirstNode(t, "b", "c")
		a.write("y")
		if compacted {
			a.snapshot()
		}
		g.cut["a"] = false
		g.advance(2 * testTimeout)
		a.write("z")
		require.Equal(t, []string{"y", "z"}, a.applied)
		require.Contains(t, a.Metrics().Problem, "This node has data")
		require.Contains(t, g.nodes[g.nodes["b"].state.leader].Metrics().Problem, "two groups")
	}
}

package hashring

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// Weights may lie a millionfold apart: while the light nodes of a Table draw their first partitions, the heavy one must
// not go on to draw a million times as many.
func TestTableOfWeightsFarApart(t *testing.T) {
	table, err := NewTable(Config[string]{Partitions: 1 << 16}, names(100)...)
	require.NoError(t, err)
	members := slices.Clone(table.placed.Load().members)
	for i := range members {
		members[i].weight = MinWeight
	}
	members[42].weight = MaxWeight
	require.NoError(t, table.publish(members)) // as 100 calls of SetWeight do
	heavy := 0
	for p := range table.Partitions() {
		if table.Owner(p) == members[42].node {
			heavy++
		}
	}
	require.InDelta(t, 1, float64(heavy)/float64(table.Partitions()), 0.001)
	require.Len(t, table.LocateN("key", 3), 3)
}

// Config.Domains may look a node up in an inventory, and so may not be called for every key.
func TestDomainsAreAskedForOnce(t *testing.T) {
	forEach(t, func(t *testing.T, s scheme) {
		asked := 0
		l, err := s.make(small(Config[string]{Domains: func(node string) []string {
			asked++
			return []string{"zone-" + node[len(node)-1:]}
		}}), names(20)...)
		require.NoError(t, err)
		for k := range 10 {
			require.Len(t, l.LocateN(fmt.Sprint(k), 12), 12)
		}
		require.NoError(t, l.SetWeight("node-3", 1))
		require.Equal(t, []string{"zone-3"}, l.Domains("node-3"))
		_, err = l.AppendBinary(nil)
		require.NoError(t, err)
		require.Equal(t, 20, asked)
	})
}

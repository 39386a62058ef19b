package views

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

func TestNodesSurviveASnapshot(t *testing.T) {
	nodes := []coterie.NodeID{"a", "bc"}
	var b bytes.Buffer
	require.NoError(t, Snapshot(AppendNodes(nil, nodes))(&b))
	r := wire.NewReader(b.Bytes())
	again := r
	require.Equal(t, nodes, ReadNodes(&r, r.Count(2), 2))
	require.NoError(t, r.Done())
	require.Nil(t, ReadNodes(&again, again.Count(2), 1))
	require.ErrorContains(t, again.Done(), "2 nodes")
}

func TestCheckNodesNamesTheFault(t *testing.T) {
	for text, nodes := range map[string][]coterie.NodeID{"twice": {"a", "a"}, "0 bytes": {""}, "over 2": {"a", "b", "c"}} {
		require.ErrorContains(t, CheckNodes(nodes, 2), text)
	}
}

package released

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

// The nodes are upgraded one by one, and one goes back. An old node can read each message, and the digests agree.
func TestGossipUpgradesNodeByNode(t *testing.T) {
	previous, current := buildBoth(t, lastRelease, "gossip")
	dir := t.TempDir()
	addresses := []string{testkit.Address(t), testkit.Address(t), testkit.Address(t)}
	nodes := map[string]func(changes, total int) string{}
	kills := map[string]func(){}
	start := func(binary, mode, id string) {
		nodes[id], kills[id] = startProgram(t, binary, append([]string{mode, dir, id}, addresses...)...)
	}
	for _, id := range three {
		start(previous, "fixed", string(id))
	}
	total := 0
	for _, step := range [][3]string{
		{current, "fixed", "a"},
		{current, "dynamic", "b"},
		{previous, "fixed", "a"},
		{previous, "fixed", "b"},
		{current, "dynamic", "a"},
		{current, "fixed", "b"},
		{current, "fixed", "c"},
	} {
		kills[step[2]]()
		start(step[0], step[1], step[2])
		for _, node := range nodes {
			total += 3
			node(3, total)
		}
		// A downgraded node may get messages for its previous incarnation. Node c is never downgraded.
		require.Equal(t, "0", nodes["c"](0, total), "messages that c could not handle")
	}
}

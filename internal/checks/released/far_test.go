package released

import (
	"os/exec"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

// Three machines without TLS and without a group name take the steps of CHANGELOG.md, and one of them goes back meanwhile.
// After each restart all members hear each other, and each node writes.
func TestPlainUnnamedGroupUpgradesNodeByNode(t *testing.T) {
	const (
		unchanged    = `{}`
		firstDeploy  = `{"Insecure": true, "Group": "shop", "UnsafeAcceptUnnamed": true}`
		secondDeploy = `{"Insecure": true, "Group": "shop"}`
	)
	previous, current := buildBoth(t, lastRelease, "far")
	dir := t.TempDir()
	addresses := []string{testkit.Address(t), testkit.Address(t), testkit.Address(t)}
	args := func(settings, id string) []string { return append([]string{settings, dir, id}, addresses...) }
	for settings, remedy := range map[string]string{unchanged: "Insecure", `{"Insecure": true}`: "UnsafeAcceptUnnamed"} {
		out, err := exec.Command(current, args(settings, "a")...).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), remedy)
	}

	nodes := map[string]func(round, members int) string{}
	kills := map[string]func(){}
	for _, id := range []string{"a", "b", "c"} {
		nodes[id], kills[id] = startProgram(t, previous, args(unchanged, id)...)
	}
	last := 0
	for round, step := range []struct{ binary, settings, id string }{
		{previous, unchanged, "a"},
		{current, firstDeploy, "a"},
		{current, firstDeploy, "b"},
		{previous, unchanged, "a"},
		{current, firstDeploy, "a"},
		{current, firstDeploy, "c"},
		{current, secondDeploy, "a"},
		{current, secondDeploy, "b"},
		{current, secondDeploy, "c"},
	} {
		kills[step.id]()
		nodes[step.id], kills[step.id] = startProgram(t, step.binary, args(step.settings, step.id)...)
		for _, members := range []int{1, 3} {
			for _, node := range nodes {
				revision, err := strconv.Atoi(node(round, members))
				require.NoError(t, err)
				require.True(t, last == 0 || revision == last+1, "revision %d follows %d", revision, last)
				last = revision
			}
		}
	}
}

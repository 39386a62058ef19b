package released

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

func TestCallsOfEachKindCrossReleases(t *testing.T) {
	older, newer := buildBoth(t, lastRelease, "calls")
	a, b := testkit.Address(t), testkit.Address(t)
	current, _ := startProgram(t, newer, a, b)
	old, _ := startProgram(t, older, b, a)
	current(0, 0) // both listen from now on
	old(0, 0)
	require.Equal(t, "10000 1000000 1000000 true", current(100, 10_000))
	require.Equal(t, "10000 1000000 1000000 true", old(100, 10_000))
	require.Equal(t, "0", current(100, 0), "cancelled uploads that the old server took for complete")
}

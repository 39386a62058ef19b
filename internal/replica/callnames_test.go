package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCallNamesAdmitOnlyTheirOwnCluster(t *testing.T) {
	const early = 5
	for _, c := range []struct {
		own, name            uint64
		fromLeader, admitted bool
	}{
		{7, 7, false, true},
		{7, 8, true, false},
		{7, 0, false, true},     // the sender knows no name
		{7, early, false, true}, // the sender has yet to learn the identity
		{0, early, false, true}, // the cluster bootstraps
		{0, 7, false, false},    // this node may bootstrap a second cluster
		{0, 7, true, true},      // this node joins
	} {
		var names CallNames
		names.SetOwn(c.own, early)
		require.Equal(t, c.admitted, names.Admits(c.name, c.fromLeader), "%+v", c)
	}
}

func TestOnlyTheLeaderGoesByTheHeardNameUntilTheIdentityIsKnown(t *testing.T) {
	var names CallNames
	names.HearLeader("a", 3)
	require.EqualValues(t, 3, names.Of("a"))
	names.HearLeader("b", 4)
	require.EqualValues(t, 4, names.Of("b"))
	require.Zero(t, names.Of("a"), "it is no longer the leader")
	names.HearLeader("b", 0)
	require.Zero(t, names.Of("b"), "its messages show no name")
	names.HearLeader("b", 4)
	names.SetOwn(7, 5)
	require.EqualValues(t, 7, names.Of("b"))
}

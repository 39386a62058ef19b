package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestAdmissionCountsCallsAndForgetsIdleParticipants(t *testing.T) {
	a := NewAdmission(2, time.Hour)
	both := []coterie.NodeID{"p", "q"}
	require.NoError(t, a.Enter(both))
	require.Zero(t, testing.AllocsPerRun(100, func() {
		if err := a.Enter(both); err != nil {
			t.Error(err)
		}
		a.Await(true, both...)
		a.Heard(true, "p")
		a.Leave(both)
	}), "a call beside another call allocates")

	require.NoError(t, a.Enter(both[1:]))
	require.ErrorIs(t, a.Enter([]coterie.NodeID{"r", "p", "q"}), coterie.ErrOverloaded)
	a.Leave(both[1:])
	a.Leave(both)
	a.Heard(true, "stranger")
	require.Empty(t, a.nodes)
}

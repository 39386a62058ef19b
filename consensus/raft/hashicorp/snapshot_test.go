package hashicorp_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSecondStartWithTheSameFSMAppliesEachCommandOnce(t *testing.T) {
	dir, fsm := t.TempDir(), newStore()
	for range 2 {
		n := startAlone(t, dir, fsm)
		_, _, err := n.Apply(t.Context(), []byte("k=v"))
		require.NoError(t, err)
		require.NoError(t, n.Close())
	}
	require.Zero(t, fsm.copy().Setbacks)
}

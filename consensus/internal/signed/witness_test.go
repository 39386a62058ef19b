package signed

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWitnessReportsOnlyTwoDigestsOfOneSignerAndStep(t *testing.T) {
	var w Witness
	step, x, y := Step{1, 2, 3}, [32]byte{1}, [32]byte{2}
	require.False(t, w.See(0, step, x))
	require.False(t, w.See(0, step, x))
	require.False(t, w.See(1, step, y))
	for _, other := range []Step{{9, 2, 3}, {1, 9, 3}, {1, 2, 9}} {
		require.False(t, w.See(0, other, y))
	}
	require.True(t, w.See(0, step, y))
	require.False(t, w.See(0, step, y), "a repeated message is no new double vote")
}

func TestWitnessKeepsTheNewestVotesOfEachSigner(t *testing.T) {
	var w Witness
	w.See(1, Step{}, [32]byte{1})
	for position := range uint64(10 * witnessVotes) {
		w.See(0, Step{Position: position}, [32]byte{1})
		if position >= witnessVotes {
			require.True(t, w.See(0, Step{Position: position - witnessVotes}, [32]byte{2}))
		}
		require.LessOrEqual(t, len(w.signers[0].newer)+len(w.signers[0].older), 2*witnessVotes)
	}
	require.True(t, w.See(1, Step{}, [32]byte{2}))
}

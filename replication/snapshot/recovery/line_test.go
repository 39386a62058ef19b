package recovery

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// The oracle knows messages, not vectors. It tries every choice of checkpoints.
func TestRecoveryLineAgreesWithBruteForce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type transfer struct{ from, to, sentAfter, receivedAfter int } // after the checkpoints with these indexes
		var transfers []transfer
		n := rapid.IntRange(1, 4).Draw(t, "processes")
		now, checkpoints := make([]Vector, n), make([][]Vector, n)
		for p := range n {
			now[p], checkpoints[p] = make(Vector, n), []Vector{make(Vector, n)}
		}
		for range 24 {
			p, q := rapid.IntRange(0, n-1).Draw(t, "from"), rapid.IntRange(0, n-1).Draw(t, "to")
			if now[p][p]++; p == q {
				checkpoints[p] = append(checkpoints[p], slices.Clone(now[p]))
				continue
			}
			now[q].merge(now[p])
			transfers = append(transfers, transfer{p, q, len(checkpoints[p]) - 1, len(checkpoints[q]) - 1})
		}
		var newest []int
		var search func(line []int)
		search = func(line []int) {
			orphan := func(m transfer) bool { return m.receivedAfter < line[m.to] && m.sentAfter >= line[m.from] }
			if len(line) < n {
				for i := range checkpoints[len(line)] {
					search(append(line, i))
				}
			} else if !slices.ContainsFunc(transfers, orphan) {
				newest = slices.Clone(line)
			}
		}
		search(nil)
		line, err := RecoveryLine(checkpoints)
		require.NoError(t, err)
		require.Equal(t, newest, line)
	})
}

func TestRecoveryLineRejectsBadInput(t *testing.T) {
	_, err := RecoveryLine([][]Vector{{{1, 2}}, {{0, 1}}})
	require.ErrorIs(t, err, ErrNoLine)
	_, err = RecoveryLine([][]Vector{{{1, 2}}})
	require.ErrorContains(t, err, "checkpoint 0 of process 0")
}

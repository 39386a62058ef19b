package paxos

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// The previous cluster may go on after the crash, and choose other values in the slots of the recovery.
func TestCrashInARecoveryLeavesNoValueUnderTheFormerIdentity(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.receive("b", acceptOf(leaderB, 1, "x"))
	before := len(n.journal)
	n.UnsafeRecover(n.now, 1, []coterie.NodeID{"a"})
	n.pass(4 * time.Second)
	require.EqualValues(t, 2, n.state.chosen)
	require.Contains(t, n.Metrics().Problem, "recovery is waiting for a snapshot from a")
	for whole := n.journal; before <= len(whole); before++ {
		n.journal = slices.Clone(whole[:before])
		n.crash()
		require.True(t, n.state.chosen == 0 || n.admission.directory.Group != cluster, "after %d records", before)
	}
}
